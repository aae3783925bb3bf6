// A node's frames in and out: opens what a transport received, seals what a role wants sent, and
// carries out dissemination. One core owns it; every node and client has one.
#pragma once

#include <array>
#include <bitset>
#include <cstdint>
#include <optional>
#include <span>
#include <utility>

#include "consensus/client_counters.h"
#include "consensus/effects.h"
#include "consensus/ring.h"
#include "dataplane/counters.h"
#include "dataplane/frame.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"

namespace annulus::consensus {

class FoundingFilter;
class GroupFeed;
class VersionHandshake;

struct PortIdentity {
  std::uint64_t cluster = 0;
  std::uint16_t ring = 0;
  NodeId node = kNoNode;
  std::uint64_t epoch = 0;                // of this sender: its sequence starts at 1 under it
  VersionHandshake* handshake = nullptr;  // If null, the port sends no greetings.
  VersionSupport support = {};
};

/// A validated frame; `head` keeps header and message alive.
struct Received {
  Endpoint from;
  Slice head;
  dataplane::Frame frame;
  MessageType type{};

  NodeId sender() const { return NodeId{frame.header->sender.get()}; }
};

/// Tells when a node may conclude from what it has not heard: once it has read all that arrived,
/// for what waits to be read is not lost. One that does not catch up for long mends what it lacks
/// anyway.
class Backlog {
 public:
  static constexpr std::uint32_t kTurnsMax = 64;

  /// Once a turn; `drained`: this turn read all there was.
  bool heard(bool drained) {
    turns_ = drained || turns_ == kTurnsMax ? 0 : turns_ + 1;
    return turns_ == 0;
  }

 private:
  std::uint32_t turns_ = 0;  // that left something unread, in a row
};

/// The members whose pace the link to all need not keep, by index. See dataplane::ReceiverGroup.
struct Laggards {
  std::bitset<kLearnersMax> learners_that_may_lag;
  std::bitset<kLearnersMax> learners_behind;
  std::bitset<kAcceptorsMax> acceptors_behind;
  bool operator==(const Laggards&) const = default;
};

class Port {
 public:
  static constexpr std::uint32_t kBurst = 32;

  Port(dataplane::Transport& transport, const PortIdentity& identity,
       const Configuration& configuration, std::uint32_t value_bytes_max);

  /// Receives and validates one burst; what is not valid is dropped and counted. The result is
  /// valid until the next call; hand it to release() once handled, so that buffers go back.
  std::span<Received> receive(Nanos now);
  static void release(std::span<Received> burst);

  /// Seals and transmits every frame in `effects`, then clears them.
  void send(Nanos now, Effects& effects);
  /// The same for one frame to one node.
  void send(Nanos now, Outgoing& out);

  /// Ends a turn of the owning stage, whose own result is `turn`, and adds the transport's work and
  /// timers to that result.
  dataplane::PollResult finish_turn(Nanos now, dataplane::PollResult turn);
  /// The state of the link that frames to all acceptors and learners take.
  dataplane::LinkState link_to_all();

  /// From now on, the proposals and decisions that it receives or sends go to `feeds` too.
  void feed(std::span<GroupFeed* const> feeds) { feeds_ = feeds; }
  /// From now on, it drops what `filter` does not admit, and sends the filter's identity.
  void set_filter(FoundingFilter& filter) { filter_ = &filter; }
  /// Frames to all leave out a learner that is fed by its server's acceptor, or is far behind.
  void set_learner_muted(std::uint32_t learner, bool is_muted);
  void set_laggards(const Laggards& laggards);

  dataplane::Transport& transport() { return transport_; }
  const dataplane::Transport& transport() const { return transport_; }
  const Configuration& configuration() const { return configuration_; }
  const PortIdentity& identity() const { return identity_; }
  /// The id under which it sends from here on.
  void set_node(NodeId node) { identity_.node = node; }
  dataplane::Counters<PortCounter>& counters() { return counters_; }

 private:
  void refuse_other_founding(const Received& in, Nanos now);
  void decline_query(const Received& in, Nanos now);
  void relay(Nanos now, const Received& received);
  template <typename Send>
  void along_dissemination_ring(NodeId origin, const Send& send) const;
  void pass_to_feeds(const Endpoint& from, MessageType type, const dataplane::FrameHeader& header,
                     const Slice& payload);
  bool receives_group(std::uint32_t learner) const;
  void name_group();
  void seal(Outgoing& out, std::uint16_t flags);
  void queue(Nanos now, const Endpoint& to, Outgoing& out);
  void flush(Nanos now);
  void send_to_group(Nanos now, Outgoing& out);

  dataplane::Transport& transport_;
  PortIdentity identity_;
  const Configuration& configuration_;
  std::uint32_t value_bytes_max_;
  std::uint64_t sequence_ = 0;
  std::uint64_t packets_seen_ = 0;  // as of the last finish_turn()
  // The configuration epoch and the id under which the transport last heard who is in the group.
  std::optional<std::pair<std::uint32_t, NodeId>> group_named_;
  bool group_has_link_ = false;
  FoundingFilter* filter_ = nullptr;  // Clients have none.
  std::span<GroupFeed* const> feeds_;
  std::bitset<kLearnersMax> muted_learners_;
  Laggards laggards_;
  std::array<dataplane::RxFrame, kBurst> rx_;
  std::array<Received, kBurst> received_;
  std::array<dataplane::TxFrame, Effects::kCapacity> tx_;
  std::uint32_t tx_count_ = 0;
  dataplane::Counters<PortCounter> counters_;
};

}  // namespace annulus::consensus
