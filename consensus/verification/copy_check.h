// Decides when an acceptor may vote again whose log is a copy (protocol.md T30). The copy may be
// old, and then lacks promises and votes that the acceptor has given since.
// Pure; a HistoryWitness owns it, and keeps the acceptor out of all quorums meanwhile.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/check_messages.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

/// The acceptor may resume once all other members have answered, and one of these holds:
/// - A majority without it follows one coordinator, and has stored all that this coordinator had
///   accepted or recovered. Every quorum then has a member that knows what the copy has forgotten.
/// - Too few members have their original logs, and this is among the newest copies that it takes
///   to complete a majority. That majority has nobody to spare, so its Phase 1 reads all of them.
///
/// It first promises the highest ballot that any member has named. The coordinator of a forgotten
/// promise has promised that ballot itself, so the new promise covers it.
class CopyCheck {
 public:
  enum class Verdict : std::uint8_t {
    kVotes,
    kWaits,
    /// It has to store a promise of highest_promise(), and then to call on_promise_durable().
    kPromises,
    /// A majority works without it, but a silent member may hold one of its forgotten promises. It
    /// has to join as a new member, or else it waits on.
    kJoin,
  };
  /// Newer logs compare greater. If one log has forgotten a vote that another holds, the other has
  /// a higher promise, or has got further under the same one.
  struct Age {
    Ballot promised = kNoBallot;
    Instance voted_below{};  // one past the last value that is chosen, or accepted at `promised`
    auto operator<=>(const Age&) const = default;
  };
  /// Release 0.8 ranks copies by this. All copies must agree on the ranking, so it counts instead
  /// of the Age while one of them runs that release.
  struct Length {
    Instance accepted_below{};
    Instance chosen_below{};
    auto operator<=>(const Length&) const = default;
  };
  struct Log {
    Age age;
    Length length;
  };

  static constexpr Nanos kAskEvery = 10 * kMillisecond;
  static constexpr Nanos kForgetAfter = kSecond;
  /// Members that are started together have answered by then.
  static constexpr Nanos kJoinAfter = 5 * kSecond;
  /// Release 0.8 does not say that its log is a copy. An original may answer like one while it
  /// starts, but has finished starting by then.
  static constexpr Nanos kTakenForCopyAfter = 2 * kSecond;

  /// `members` outlives it.
  CopyCheck(const Configuration& members, bool is_copy)
      : members_(members), verdict_(is_copy ? Verdict::kWaits : Verdict::kVotes) {}

  /// Takes a HistoryAnswer or an IndexAnswer, and ignores other frames.
  void on_answer(const Received& in, Nanos now);
  /// Call it in every turn while waits(), with room for three frames to each acceptor.
  void tick(NodeId self, const Log& own, Nanos now, Effects& effects);
  Nanos deadline() const { return waits() ? ask_at_ : kNever; }

  Ballot highest_promise() const { return highest_promise_; }
  void on_promise_durable();

  /// Any thread may call these two.
  Verdict verdict() const { return verdict_.load(std::memory_order_relaxed); }
  bool waits() const { return verdict() != Verdict::kVotes; }

 private:
  struct Peer {
    Nanos recent_until = 0;
    Log log;
    bool tells_age = false;  // Otherwise it runs release 0.8.
    bool is_starting = false;
    Nanos copy_from = kNever;  // Its log counts as a copy from this time on.
    bool holds_target = false;
    Ballot promised = kNoBallot;  // It stays so until the member has answered an IndexAsk.
  };
  /// What a coordinator had accepted or recovered when it first answered.
  struct Target {
    Ballot ballot = kNoBallot;
    Instance below = kFirstInstance;
  };

  void follow_members();
  void on_description(Peer& peer, const Received& in, Nanos now);
  void on_index(Peer& peer, const Received& in);
  /// Counts the members that have their original logs, or newer copies.
  int count_preferred(std::uint32_t self, const Log& own, Nanos now) const;
  Verdict judge(std::uint32_t self, const Log& own, Nanos now);

  const Configuration& members_;
  std::atomic<Verdict> verdict_;  // It publishes nothing.
  std::uint32_t epoch_ = 0;       // of the members whose indices peers_ uses
  std::array<Peer, kAcceptorsMax> peers_{};
  Target target_;
  Ballot highest_promise_ = kNoBallot;
  std::uint64_t question_ = 0;
  Nanos ask_at_ = 0;
  Nanos majority_since_ = kNever;
};

}  // namespace annulus::consensus
