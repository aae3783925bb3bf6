// Nodes and clients that cannot work together say so, each of them: one that gets a frame of
// another wire version, cluster or ring answers with who it is instead of being silent; and every
// node greets the acceptors each second with the settings that all must share, for who has others
// refuses their promises. What was heard is for the process to tell its user.
//
// Who greets without settings asks how a node stands, and is told that instead of them.
//
// A port does its work on the port's core; one other thread takes what was heard.
#pragma once

#include <array>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "consensus/wire/greeting_messages.h"
#include "consensus/wire/member_messages.h"
#include "consensus/wire/paged_report.h"
#include "consensus/wire/port.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

/// Why two nodes cannot work together.
enum class Discord : std::uint8_t {
  kNone,
  kSettings,
  kWireVersion,
  kCluster,
  kRing,
  kSecretOnlyHere,
  kSecretOnlyThere,
  kKeyOnlyHere,  // Both have a secret, but the other lacks the key with which this side seals.
  kKeyOnlyThere,
  kBadTag,
  kFounding,
};

/// What another node, or a client, said of itself.
struct Heard {
  Endpoint from;
  NodeId node = kNoNode;  // as whom it speaks, if that could be read
  Discord discord{};
  std::uint64_t theirs = 0;    // its wire version, cluster or ring, or the id of the key
  bool unverified = false;     // Anybody may have sent it, so it must lead to nothing but a text.
  bool members_known = false;  // One side knows of a change of the initial members.
  bool same_members = false;   // both go by the same configuration
  bool memory_may_differ = false;  // by the feature level, or this side may not know the level yet
  bool answer = false;             // it answered this node
  bool remembers = false;          // that this one took part before, and has forgotten it
  /// By the configuration that this node goes by: what the other is there, if anything; how many
  /// acceptors there are; and whether this node is one of them.
  std::optional<JoinKind> role;
  std::uint8_t acceptors = 0;
  bool votes = false;
  std::array<Endpoint, kAcceptorsMax + kLearnersMax> members{};  // their addresses; the rest is 0
  std::uint16_t settings_bytes = 0;
  std::array<char, kSettingsBytesMax> settings;
  std::string_view text() const { return {settings.data(), settings_bytes}; }
};
/// "speaks wire version 2, and this release 1"; empty without discord, or of settings.
std::string to_string(const Heard& heard, std::uint64_t own_cluster);
/// What to do about a discord that concerns the secret; empty for any other.
std::string secret_remedy(Discord discord);

class VersionHandshake {
 public:
  static constexpr Nanos kInterval = kSecond;
  /// While nobody waits for the node but it for the others.
  static constexpr Nanos kEagerInterval = 5 * kMillisecond;
  /// One that hears nothing of somebody for so long takes it to be gone.
  static constexpr Nanos kForgottenAfter = 5 * kInterval;

  /// `settings`: lines of text that are equal in nodes that can work together. Without any, this is
  /// a client's: it greets nobody, but hears why it is refused.
  explicit VersionHandshake(std::string_view settings = {});

  /// From here on the node takes part as who it is; before, it only asks who the others are, and
  /// whether they remember it. While no port is polled.
  void serve() { serves_ = true; }

  /// How the node stands, for those who ask: printable text of at most kSettingsBytesMax. Any
  /// thread.
  void publish(std::string_view standing);
  /// A longer text for those who ask. A replica gives its record of combined keys.
  PagedReport& report() { return report_; }

  // The port's core.
  void tick(Port& port, Nanos now);
  void on_greeting(const Received& in, Port& port, Nanos now);
  /// A frame that was dropped for `fault`.
  void on_refused(const dataplane::RxFrame& rx, dataplane::FrameFault fault, Port& port, Nanos now);
  /// A frame that the port's FoundingFilter has dropped.
  void on_other_founding(const Received& in, Port& port, Nanos now);
  /// Of a client's: asks a node how it stands. The answer is heard, with that as its text; of a
  /// node of an older release, or one that is being started, with its settings.
  /// With the `question` of a PagedReportReader, the answer is a page of the node's report.
  void ask(const Endpoint& to, Port& port, Nanos now, std::string_view question = "");

  /// One other thread: the next that was heard.
  bool next(Heard& heard) { return heard_.pop(heard); }

 private:
  struct Life {
    NodeId node = kNoNode;
    std::uint64_t epoch = 0;
  };
  struct Stranger {
    Endpoint from;
    Nanos quiet_until = 0;
  };

  void greet(const Endpoint& to, MessageType type, bool remembers, Port& port, Nanos now);
  void send(const Endpoint& to, MessageType type, bool remembers, std::string_view text, Port& port,
            Nanos now);
  bool tell_standing(const Endpoint& to, Port& port, Nanos now);
  bool forgot(const dataplane::FrameHeader& header, const Configuration& members, bool asks) const;
  void note_life(const dataplane::FrameHeader& header);
  void on_secret_mismatch(const dataplane::RxFrame& rx, Port& port, Nanos now);
  bool take_notice(const Endpoint& from, Nanos now);

  std::array<char, kSettingsBytesMax> settings_{};
  std::uint16_t settings_bytes_ = 0;
  bool serves_ = false;
  Nanos greet_at_ = 0;
  Outgoing out_;
  std::array<Life, 2 * kAcceptorsMax> lives_{};  // in which others took part
  std::uint32_t next_life_ = 0;
  std::array<Stranger, 16> strangers_{};  // each is looked at and answered once a second
  dataplane::SpscRing<Heard> heard_{32};  // full: it will be heard again
  // The port's core only tries the lock: who asks in vain asks again.
  std::mutex publishing_;
  std::uint16_t standing_bytes_ = 0;
  std::array<char, kSettingsBytesMax> standing_{};
  PagedReport report_;
};

}  // namespace annulus::consensus
