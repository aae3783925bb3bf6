// Decides how many commands a client has under way, by what they cost. Once a write is ordered,
// every replica must execute it. So the queue is kept in front of the order, where a command can
// still be refused. See docs/internals/admission.md. Pure; the client's core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>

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
  /// So many commands of a kind that has been cheap may be sent at once. The limit grows with use.
  static constexpr std::uint32_t kKnownLimit = 256;
  /// Replicas drop long replies when they have more than a few times this much to send.
  static constexpr std::uint64_t kReplyKibMax = 16U << 10U;

  /// A command that a report names.
  struct Reported {
    CommandCost cost;
    std::uint32_t stream = 0;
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
  Admittance judge(const CommandCost& cost, Nanos now) {
    const Kind& kind = at(cost.kind);
    if (kind.in_flight >= kind.limit && is_limited(cost.kind)) [[unlikely]] {
      return {Admittance::Verdict::kKindFull};
    }
    return is_cheap(cost) ? Admittance{} : judge_costly(cost, now);
  }
  /// The command is on its way.
  void charge(const CommandCost& cost) {
    ++at(cost.kind).in_flight;
    if (is_cheap(cost)) return;
    window_.charge(cost.nanos);
    reply_kib_ += cost.reply_kib;
  }
  /// The command has ended, in whatever way.
  void release(const CommandCost& cost) {
    DCHECK(at(cost.kind).in_flight != 0 && reply_kib_ >= cost.reply_kib);
    --at(cost.kind).in_flight;
    if (is_cheap(cost)) return;
    window_.release(cost.nanos);
    reply_kib_ -= cost.reply_kib;
  }
  /// The command has been executed, but may take long to end. Only its kind goes on counting it.
  void waive(CommandCost& cost) {
    release(std::exchange(cost, {.kind = cost.kind}));
    charge(cost);
  }

  /// A replica has spent `spent` on these commands, the last of which has waited for `backlog`.
  void on_report(std::span<const Reported> commands, Nanos spent, Nanos backlog, Nanos now);
  /// Whether on_answer() would learn anything from a reply of this size.
  bool is_of_interest(const CommandCost& cost, std::size_t reply_bytes) {
    const Kind& kind = at(cost.kind);
    return cost.kind != 0 && (kind.watched_for != 0 || reply_bytes >= kLongReplyBytes ||
                              (2 * kind.in_flight > kind.limit && is_limited(cost.kind)));
  }
  /// `was_cheap` says that the replica which has executed the command has not reported it.
  void on_answer(const Reported& command, bool was_cheap, std::size_t reply_bytes);
  /// The answer has come after `waited`, perhaps from the cache of a replica that was asked for it.
  void on_cached_answer(const Reported& command, std::size_t reply_bytes, Nanos waited, Nanos now);
  /// Forgets what has not been confirmed for some time. Call it in every turn.
  void poll(Nanos now) {
    if (now >= ages_at_) age(now);
  }

  /// How long the replicas may take for a costly command that is sent now.
  Nanos expected_delay() const { return window_.expected_delay(); }
  /// When a command that got kWindowFull may fit, although no other one has ended.
  Nanos deadline(Nanos now) const { return window_.deadline(now); }

 private:
  /// Streams share these. A wrong estimate lasts only for a few commands.
  static constexpr std::uint32_t kStreamSlots = 1'024;
  static constexpr std::size_t kLongReplyBytes = 16U << 10U;
  static constexpr std::uint8_t kWatchedSeconds = 10;

  struct Kind {
    CommandCost usual{};
    std::uint32_t in_flight = 0;
    /// The first command of a kind goes alone, because nobody knows what it costs.
    std::uint32_t limit = 1;
    /// For so many more seconds the kind may be costly, at least for some streams.
    std::uint8_t watched_for = kWatchedSeconds;
    bool is_known = false;
  };

  static bool is_cheap(const CommandCost& cost) { return (cost.nanos | cost.reply_kib) == 0; }
  static bool is_limited(std::uint16_t kind) { return kind != 0 && kind < kConstantTime; }
  Kind& at(std::uint16_t kind) { return kinds_[kind % kCommandKindsMax]; }
  CommandCost& slot_of(std::uint32_t stream) { return streams_[stream % kStreamSlots]; }
  Kind& learn(std::uint16_t kind);
  CommandCost* costly_slot(const Reported& command, bool is_costly);
  CommandCost estimate_watched(std::uint16_t kind, std::uint32_t stream);
  Admittance judge_costly(const CommandCost& cost, Nanos now);
  void age(Nanos now);

  std::vector<Kind> kinds_;
  std::vector<std::uint16_t> known_;
  /// The last costly kind of each stream. Other streams may use the same kind for cheap commands.
  std::vector<CommandCost> streams_;
  WorkWindow window_;
  std::uint64_t reply_kib_ = 0;  // of the commands under way
  Nanos ages_at_ = 0;
};

}  // namespace annulus::statemachine
