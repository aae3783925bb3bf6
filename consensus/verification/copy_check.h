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

/// The acceptor resumes once all other members have answered, and one of these holds:
/// - A majority without it follows one coordinator, and has stored all that this coordinator had
///   accepted. Every quorum then has a member that knows what the copy may have forgotten.
/// - Too few members have their original logs, and this is among the longest copies that it takes
///   to complete a majority. That majority has nobody to spare, so its Phase 1 reads all of them.
class CopyCheck {
 public:
  enum class Verdict : std::uint8_t {
    kVotes,
    kWaits,
    /// A majority works without it, but a silent member may hold one of its forgotten promises. It
    /// has to join as a new member, or else it waits on.
    kJoin,
  };
  /// How far a log reaches. Longer logs compare greater.
  struct Length {
    Instance accepted_below{};
    Instance chosen_below{};
    auto operator<=>(const Length&) const = default;
  };

  static constexpr Nanos kAskEvery = 10 * kMillisecond;
  static constexpr Nanos kForgetAfter = kSecond;
  /// Members that are started together have answered by then.
  static constexpr Nanos kJoinAfter = 5 * kSecond;

  /// `members` outlives it.
  CopyCheck(const Configuration& members, bool is_copy)
      : members_(members), verdict_(is_copy ? Verdict::kWaits : Verdict::kVotes) {}

  /// Takes a HistoryAnswer or an IndexAnswer, and ignores other frames.
  void on_answer(const Received& in, Nanos now);
  /// Call it in every turn while waits(), with room for two frames to each acceptor.
  void tick(NodeId self, const Length& own, Nanos now, Effects& effects);
  Nanos deadline() const { return waits() ? ask_at_ : kNever; }

  /// Any thread may call these two.
  Verdict verdict() const { return verdict_.load(std::memory_order_relaxed); }
  bool waits() const { return verdict() != Verdict::kVotes; }

 private:
  struct Peer {
    Nanos recent_until = 0;
    Length length;
    bool is_starting = false;
    bool is_copy = false;
    bool holds_target = false;
    Ballot promised = kNoBallot;  // It stays so until the member has answered an IndexAsk.
  };
  /// What a coordinator had accepted when it first answered.
  struct Target {
    Ballot ballot = kNoBallot;
    Instance below = kFirstInstance;
  };

  void follow_members();
  void on_history(Peer& peer, const HistoryAnswer& answer, Nanos now);
  void on_index(Peer& peer, const Received& in);
  Verdict judge(std::uint32_t self, const Length& own, Nanos now);

  const Configuration& members_;
  std::atomic<Verdict> verdict_;  // It publishes nothing.
  std::uint32_t epoch_ = 0;       // of the members whose indices peers_ uses
  std::array<Peer, kAcceptorsMax> peers_{};
  Target target_;
  std::uint64_t question_ = 0;
  Nanos ask_at_ = 0;
  Nanos majority_since_ = kNever;
};

}  // namespace annulus::consensus
