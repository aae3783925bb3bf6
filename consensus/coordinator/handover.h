// Moves the coordinator to the acceptor whose server wants it most, without a timeout. The
// coordinator polls the others in rounds, and tells the chosen one to run Phase 1. It goes on
// working until it hears the new ballot, so a successor that never starts costs no write. Safety
// rests on Phase 1 alone. Pure; the acceptor's stage owns it.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/handover_messages.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class HandoverCounter : std::uint8_t {
  kBegun,
  kFailed,  // The successor did not start in time.
  kTaken,   // This node was the successor.
  kCount,
};

class Handover {
 public:
  static constexpr Nanos kRound = 100 * kMillisecond;
  /// The length of a round while the node is stopping, or waits for its successor.
  static constexpr Nanos kQuickRound = 10 * kMillisecond;
  /// A successor must have been fit and preferred for this many rounds in a row. The number doubles
  /// with each handover that does not last, so an unsteady server cannot make the role flap.
  static constexpr std::uint32_t kSteadyRoundsMin = 10;
  static constexpr std::uint32_t kSteadyRoundsMax = 640;
  /// A handover has lasted if the node has not had to make another for this long.
  static constexpr Nanos kLastsAfter = 300 * kSecond;
  /// A stopping node looks for a successor for this many rounds.
  static constexpr std::uint32_t kStoppingRoundsMax = 5;

  /// `members` outlives it.
  explicit Handover(const Configuration& members) : members_(members) {}

  /// Any thread may call these two.
  void set_preference(Preference own) { preference_.store(own, std::memory_order_relaxed); }
  /// Returns whether the node coordinates or hands over, so that its stop would pause the cluster.
  bool is_needed() const { return is_needed_.load(std::memory_order_relaxed); }

  /// The state of the node's acceptor and coordinator.
  struct State {
    Ballot ballot{};  // It is kNoBallot unless the node coordinates, at a level with handovers.
    Instance chosen_below{};
    Nanos flush_time = 0;  // of its log
  };
  /// Call it in every turn, with room for a frame to each acceptor. Returns true once if the node
  /// still coordinates after its successor has had its time.
  bool tick(const State& state, std::uint32_t self, Nanos now, Effects& effects);
  Nanos deadline() const { return round_at_; }
  /// Returns whether the node stops or hands over. It must hold no lease then.
  bool is_giving_up() const { return successor_ || preference() == Preference::kDeclines; }

  /// Answers a coordinator's poll. `is_able` says whether this node could take over from the
  /// sender. Returns whether it is to run Phase 1 now.
  bool on_ask(const Received& in, const State& state, bool is_able, Effects& effects);
  void on_answer(const Received& in);
  /// The coordinator of `ballot` was heard, so it has finished Phase 1.
  void on_coordinator(Ballot ballot) {
    if (ballot > given_) successor_.reset();
  }
  dataplane::Counters<HandoverCounter>& counters() { return counters_; }

 private:
  struct Peer {
    Preference answer = Preference::kDeclines;  // in this round
    std::uint32_t preferred_rounds = 0;
  };

  Preference preference() const { return preference_.load(std::memory_order_relaxed); }
  void begin_term(const State& state, Nanos now);
  void run_round(const State& state, std::uint32_t self, Nanos now, Effects& effects);
  std::optional<std::uint32_t> choose_successor(std::uint32_t self);
  void begin(std::uint32_t successor, const State& state, Nanos now);

  const Configuration& members_;
  // Neither of these two publishes other data.
  std::atomic<Preference> preference_{Preference::kNone};
  std::atomic<bool> is_needed_{false};

  Ballot ballot_{};
  std::array<Peer, kAcceptorsMax> peers_{};
  Instance needed_below_{};  // what was chosen a round ago
  Nanos round_at_ = kNever;
  std::uint32_t stopping_rounds_ = 0;

  std::optional<std::uint32_t> successor_;  // while a handover is under way
  Ballot given_{};                          // the ballot of the latest handover
  Nanos given_at_ = 0;
  Nanos fails_at_ = 0;
  std::uint32_t steady_rounds_ = kSteadyRoundsMin;
  dataplane::Counters<HandoverCounter> counters_;
};

}  // namespace annulus::consensus
