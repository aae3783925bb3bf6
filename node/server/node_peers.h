// What the other nodes say of themselves, for the one who runs this one: on its log as it is heard,
// or as one is not heard any more; and over the telemetry socket, `GET /peers`, for `annulus
// cluster status`.
#pragma once

#include <chrono>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "consensus/wire/version_handshake.h"
#include "node/config.h"

namespace annulus::tools {

/// One thread.
class Peers {
 public:
  /// Both outlive it; the handshake was made with shared_settings().
  Peers(const Config& config, const NodeConfig& node, consensus::VersionHandshake& handshake);

  /// Takes in what was heard since, and prints what is new: who cannot work with this node, who has
  /// fallen silent or is heard again, and what the cluster has lost with them. Often, for silence
  /// while this process does not run is nobody else's.
  void hear();
  /// Some node can work with this one.
  bool agree() const { return count(false) != 0; }
  /// Some cannot.
  bool refuse() const { return count(true) != 0; }
  /// Fails once most acceptors have said that they divide the state otherwise than this replica or
  /// proxy does: it would look for keys where they are not, and let go of what nobody else has.
  /// A replica also fails if they differ in a setting that decides the results of commands.
  Status expect_same_settings() const;
  /// Acceptors, or other members, that have answered this node.
  std::uint32_t answered(bool acceptors) const;
  /// Acceptors that this node hears and can work with, itself among them if it is one; and how many
  /// the cluster has.
  std::uint32_t acceptors_heard() const;
  std::uint32_t acceptors() const { return acceptors_; }
  bool majority() const { return 2 * acceptors_heard() > acceptors_; }
  /// Whether a node answers and can work with this one. It is empty if it has never been heard.
  std::optional<bool> hears(const consensus::Endpoint& endpoint) const;
  /// For how many seconds nodes have been silent that were heard before, by address.
  std::map<std::string, std::uint64_t> silent() const;
  /// The addresses of the cluster's other acceptors that this node has not heard since its start.
  std::vector<std::string> never_heard() const;
  /// One remembers that this node took part before, under this id.
  bool remember() const { return remember_; }
  /// At some time since the start, an acceptor went by members that include this node.
  bool confirmed_member() const { return confirmed_member_; }

  /// The lines of shared_settings() that another node must have too, as far as this one knows.
  std::string required_settings() const {
    return memory_may_differ_ ? without_memory(ours_) : ours_;
  }

  /// Returns a JSON list with a RefusedPeer for each that cannot work with this node.
  std::string operator()(const std::string& query) const;

 private:
  using Clock = std::chrono::steady_clock;
  struct Peer {
    std::string refusal;  // empty: none
    bool answered = false;
    bool divides_otherwise = false;
    bool executes_otherwise = false;
    Clock::time_point heard;
    std::optional<consensus::JoinKind> role;  // as a member
    bool silent = false;
    Clock::time_point silent_since;
  };
  /// What packets that could not be verified suggest about an address. It decides nothing.
  struct Suspicion {
    std::string refusal;
    Clock::time_point heard;
    Clock::time_point printed;
  };
  /// Something that the cluster cannot do without, and whether this node knows it there.
  struct Need {
    bool met = false;
    Clock::time_point lost;  // 0: it was not there yet
  };

  std::string name_of(const consensus::Endpoint& endpoint) const;
  std::string misplacement(const consensus::Heard& heard) const;
  void check_own_address(const consensus::Heard& heard);
  std::string refusal(const consensus::Heard& heard) const;
  void suspect(const consensus::Heard& heard, Clock::time_point now);
  std::size_t count(bool refusing) const;
  bool present(const Peer& peer) const;
  bool listed(const consensus::Endpoint& endpoint) const;
  bool has_left(const consensus::Endpoint& endpoint, const Peer& peer) const;
  void watch(Clock::time_point now);
  void watch(Need& need, bool met, Clock::time_point now, const std::string& lost,
             const std::string& found);
  void say(const std::string& text) const;
  std::uint32_t heard_as(consensus::JoinKind role) const;
  bool is_ignored_by(consensus::JoinKind role) const;

  const Config& config_;
  const NodeConfig& node_;
  consensus::VersionHandshake& handshake_;
  const std::string ours_;
  std::map<consensus::Endpoint, Peer> peers_;
  std::map<consensus::Endpoint, Suspicion> suspicions_;
  decltype(consensus::Heard::members) members_{};
  std::optional<Clock::time_point> members_since_;  // It is empty until they are known.
  std::uint32_t acceptors_ = 0;
  bool votes_;  // this node is one of them
  Need majority_;
  Need replica_;
  Clock::time_point watched_;
  bool memory_may_differ_ = true;
  bool remember_ = false;
  bool told_own_address_ = false;
  bool confirmed_member_ = false;
};

}  // namespace annulus::tools
