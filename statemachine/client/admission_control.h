// Decides how many commands a client has under way, by what they cost. Once a write is ordered,
// every replica must execute it. So the queue is kept in front of the order, where a command can
// still be refused. See docs/internals/admission.md. Pure; the client's core owns it.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "statemachine/batch/cost_report.h"
#include "statemachine/client.h"
#include "statemachine/client/work_window.h"

namespace annulus::statemachine {

/// What a command is expected to cost. Both figures are 0 for a cheap one.
struct CommandCost {
  std::uint32_t nanos = 0;
  std::uint16_t reply_kib = 0;
  std::uint16_t kind = 0;  // 0: the command is not subject to admission
};

class AdmissionControl {
 public:
  /// So many commands of a known kind may always be sent at once. The limit grows with use.
  static constexpr std::uint32_t kLimitLeast = 8;
  /// Replicas drop long replies when they have more than a few times this much to send.
  static constexpr std::uint64_t kReplyKibMax = 16U << 10U;

  /// A command that a report names.
  struct Reported {
    CommandCost cost;
    std::uint32_t stream = 0;
  };
  /// What an answer says about the time that its command has taken.
  enum class Evidence : std::uint8_t {
    kCheap,     // The replica that would have reported it has not.
    kReported,  // on_report() has had it.
    kNone,      // Another replica has answered from its cache, and the report may be yet to come.
  };

  /// One that is not enabled takes only the kind 0.
  explicit AdmissionControl(bool is_enabled)
      : kinds_(is_enabled ? kCommandKindsMax : 1), streams_(is_enabled ? kStreamSlots : 0) {}

  CommandCost estimate(std::uint16_t kind, std::uint32_t stream) {
    if (kind == 0 || at(kind).watched_for == 0) [[likely]] {
      return {.kind = kind};
    }
    return estimate_watched(kind, stream);
  }
  Admittance judge(std::uint16_t kind, std::uint32_t stream, Nanos now) {
    const bool is_free =
        kind == 0 || (at(kind).watched_for == 0 && (!is_limited(kind) || lane_of(kind).has_room()));
    return is_free ? Admittance{} : judge_closely(kind, stream, now);
  }
  /// The command is on its way.
  void charge(const CommandCost& cost) {
    if (is_limited(cost.kind)) {
      Lane& lane = lane_of(cost.kind);
      lane.peak = std::max(lane.peak, ++lane.in_flight);
    }
    if (is_cheap(cost)) return;
    Budget& budget = budget_for(cost.nanos);
    budget.window.charge(cost.nanos);
    budget.reply_kib += cost.reply_kib;
  }
  /// The command has ended, in whatever way.
  void release(const CommandCost& cost) {
    if (is_limited(cost.kind) && (cost.kind & kReleased) == 0) {
      DCHECK(lane_of(cost.kind).in_flight != 0);
      --lane_of(cost.kind).in_flight;
      at(cost.kind).ended_calmly += budget_for(cost.nanos).is_calm ? 1 : 0;
    }
    if (!is_cheap(cost)) release_estimates(cost);
  }
  /// The command may take long to end, but not because of its cost. Only its kind goes on counting
  /// it.
  void waive(CommandCost& cost) { release_estimates(std::exchange(cost, {.kind = cost.kind})); }
  /// The command has been executed, and waits only for its user. It keeps no other one back.
  void release_early(CommandCost& cost) {
    release(cost);
    if (cost.kind != 0) cost = {.kind = static_cast<std::uint16_t>(cost.kind | kReleased)};
  }

  /// A replica has spent `spent` on these commands, the last of which has waited for `backlog`.
  void on_report(std::span<const Reported> commands, Nanos spent, Nanos backlog, Nanos sent_at,
                 Nanos now);
  /// A report has come after the answers to its commands, which have cost `each`.
  void on_late_report(Nanos each, Nanos backlog, Nanos now);
  /// Whether on_answer() would learn anything from a reply of this size.
  bool is_of_interest(const CommandCost& cost, std::size_t reply_bytes) {
    return cost.kind != 0 && (at(cost.kind).watched_for != 0 || reply_bytes >= kLongReplyBytes ||
                              (is_limited(cost.kind) && lane_of(cost.kind).should_grow()));
  }
  void on_answer(const Reported& command, Evidence evidence, std::size_t reply_bytes);
  /// Forgets what has not been confirmed for some time. Call it in every turn. It returns true once
  /// in a second.
  bool poll(Nanos now) {
    for (Budget& budget : budgets_) budget.is_calm = !budget.window.is_strained(now);
    if (now < ages_at_) return false;
    age(now);
    return true;
  }

  /// How long the replicas may take for a costly command that is sent now.
  Nanos expected_delay() const {
    return budgets_[0].window.expected_delay() + budgets_[1].window.expected_delay();
  }
  /// When a command that got kWindowFull may fit, although no other one has ended.
  Nanos deadline(Nanos now) const {
    return std::min(budgets_[0].window.deadline(now), budgets_[1].window.deadline(now));
  }

 private:
  /// Streams share these. A wrong estimate lasts only for a few commands.
  static constexpr std::uint32_t kStreamSlots = 1'024;
  /// release_early() adds this to the kind.
  static constexpr std::uint16_t kReleased = 2 * kFollowUp;
  static constexpr std::size_t kLongReplyBytes = 16U << 10U;
  static constexpr std::uint8_t kWatchedSeconds = 10;

  /// Counts the commands of a kind that have kFollowUp, or those that lack it.
  struct Lane {
    std::uint32_t in_flight = 0;
    std::uint32_t peak = 0;  // of `in_flight`, in this second
    std::uint32_t limit = kLimitLeast;

    bool has_room() const { return in_flight < limit; }
    bool should_grow() const { return limit < 2 * peak; }
  };
  struct Kind {
    CommandCost usual{};
    std::array<Lane, 2> lanes{};
    /// The commands that have ended while nothing was overloaded, in this second and the last.
    std::uint32_t ended_calmly = 0;
    std::uint32_t ended_calmly_before = 0;
    /// For so many more seconds the kind may be costly, at least for some streams.
    std::uint8_t watched_for = kWatchedSeconds;
    bool is_known = false;

    std::uint32_t in_flight() const { return lanes[0].in_flight + lanes[1].in_flight; }
  };
  /// Light commands have one, and heavy commands another, so that neither wait for the others.
  struct Budget {
    WorkWindow window;
    std::uint64_t reply_kib = 0;  // of the commands under way
    bool is_calm = true;          // as of the last poll()
  };

  static bool is_cheap(const CommandCost& cost) { return (cost.nanos | cost.reply_kib) == 0; }
  static bool is_constant(std::uint16_t kind) { return (kind & kConstantTime) != 0; }
  static bool is_limited(std::uint16_t kind) { return kind != 0 && !is_constant(kind); }
  static std::uint16_t number_of(std::uint16_t kind) { return kind % kCommandKindsMax; }
  Kind& at(std::uint16_t kind) { return kinds_[number_of(kind)]; }
  Lane& lane_of(std::uint16_t kind) { return at(kind).lanes[(kind & kFollowUp) != 0 ? 1 : 0]; }
  Budget& budget_for(Nanos cost) { return budgets_[cost >= kHeavyCommand ? 1 : 0]; }
  CommandCost& slot_of(std::uint32_t stream) { return streams_[stream % kStreamSlots]; }
  void release_estimates(const CommandCost& cost) {
    Budget& budget = budget_for(cost.nanos);
    DCHECK(budget.reply_kib >= cost.reply_kib);
    budget.window.release(cost.nanos);
    budget.reply_kib -= cost.reply_kib;
  }
  Kind& learn(std::uint16_t kind);
  CommandCost* own_estimate(const Reported& command, bool is_costly);
  CommandCost estimate_watched(std::uint16_t kind, std::uint32_t stream);
  Admittance judge_closely(std::uint16_t kind, std::uint32_t stream, Nanos now);
  bool has_time_for(const CommandCost& cost, Nanos now);
  void learn_share(const Reported& command, Nanos share, Nanos backlog);
  void age(Nanos now);

  std::vector<Kind> kinds_;
  std::vector<std::uint16_t> known_;
  /// The estimate of each stream for one kind. Other streams may use that kind for other sizes.
  std::vector<CommandCost> streams_;
  std::array<Budget, 2> budgets_;
  bool lacks_report_ = false;  // A costly command has had Evidence::kNone since the last report.
  Nanos ages_at_ = 0;
};

}  // namespace annulus::statemachine
