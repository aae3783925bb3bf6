#include "statemachine/client/admission_control.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

/// A kind that nobody has measured counts as this costly, so that it is not repeated in a hurry.
constexpr std::uint32_t kUnknownKindNanos = kHeavyCommand;
/// A cheap command's share of a report is as if it took this long.
constexpr std::uint32_t kCheapCommandNanos = kMicrosecond;
/// A command that takes this long is not of constant time, whatever its name says. An example is
/// APPEND to a value of megabytes.
constexpr Nanos kConstantTimeMax = 250 * kMicrosecond;
/// The work that a client may have under way in a burst, before it knows whether that is too much.
constexpr Nanos kBurstWorkMax = 250 * kMillisecond;
/// So many replies, or so many KiB of shorter ones, keep every stage busy. More would leave the
/// caches, and make a worker give back and fault in its memory for each batch.
constexpr std::uint64_t kRepliesUnderWay = 6;
constexpr std::uint64_t kReplyKibLeast = 3U << 10U;
/// An estimate rises at once, and falls by these factors with each command. That of a kind falls
/// faster, because it also delays the streams that have done nothing costly.
constexpr std::uint32_t kKindEstimateFall = 4;
constexpr std::uint32_t kStreamEstimateFall = 2;
/// The limit of a kind that is in use loses this part of itself in a second, so that it is still
/// there for the next stall.
constexpr std::uint32_t kLimitLeak = 8;

template <typename Figure>
void follow_sample(Figure& estimate, std::uint64_t sample, std::uint32_t fall,
                   std::uint64_t least) {
  const std::uint64_t next = std::max<std::uint64_t>(sample, estimate / fall);
  estimate = static_cast<Figure>(next < least ? 0 : std::min<std::uint64_t>(next, Figure(~0U)));
}

}  // namespace

CommandCost AdmissionControl::estimate_watched(std::uint16_t kind, std::uint32_t stream) {
  CommandCost cost = at(kind).usual;
  cost.kind = kind;
  if (!at(kind).is_known && is_limited(kind)) cost.nanos = kUnknownKindNanos;
  if (is_constant(kind))
    cost.nanos = 0;  // A native client has one kind for all writes of a service.
  if (const CommandCost& own = slot_of(stream); own.kind == number_of(kind)) {
    const bool counts = !is_constant(kind) || own.nanos >= kConstantTimeMax;
    cost.nanos = std::max(cost.nanos, counts ? own.nanos : 0);
    cost.reply_kib = std::max(cost.reply_kib, own.reply_kib);
  }
  return cost;
}

Admittance AdmissionControl::judge_closely(std::uint16_t kind, std::uint32_t stream, Nanos now) {
  using enum Admittance::Verdict;
  // The first command of a kind goes alone, because nobody knows what it costs.
  if (is_limited(kind) &&
      (at(kind).is_known ? !lane_of(kind).has_room() : at(kind).in_flight() != 0)) {
    return {kKindFull};
  }
  const CommandCost cost = estimate(kind, stream);
  if (is_cheap(cost)) return {};
  const std::uint64_t kib = budget_for(cost.nanos).reply_kib;
  const std::uint64_t kib_max =
      std::clamp(kRepliesUnderWay * cost.reply_kib, kReplyKibLeast, kReplyKibMax);
  const bool has_room = (cost.nanos == 0 || has_time_for(cost, now)) &&
                        (kib == 0 || cost.reply_kib == 0 || kib + cost.reply_kib <= kib_max);
  // A reply takes about a microsecond for each KiB on its way to the user.
  const auto time_of = [](const CommandCost& of) { return of.nanos + of.reply_kib * kMicrosecond; };
  // A stream without an estimate comes after those that are cheaper than their kind, and before
  // those that are as costly.
  const CommandCost& own = slot_of(stream);
  const Nanos last_cost = own.kind == number_of(kind) ? time_of(own) : time_of(cost) / 2;
  return {.verdict = has_room ? kFits : kWindowFull,
          .is_heavy = cost.nanos >= kHeavyCommand,
          .last_cost = static_cast<std::uint32_t>(std::min<Nanos>(last_cost, UINT32_MAX)),
          .cost = time_of(cost)};
}

/// During a stall or a slow write of the log, commands pile up although the replicas could easily
/// execute them. So the window does not hold back what a kind has lately got through in half a
/// second without any overload.
bool AdmissionControl::has_time_for(const CommandCost& cost, Nanos now) {
  const Kind& kind = at(cost.kind);
  WorkWindow& window = budget_for(cost.nanos).window;
  const bool is_usual_load =
      kind.in_flight() < std::max(kind.ended_calmly, kind.ended_calmly_before) / 2 &&
      window.in_flight() + cost.nanos <= kBurstWorkMax;
  return is_usual_load || window.admits(cost.nanos, now);
}

AdmissionControl::Kind& AdmissionControl::learn(std::uint16_t kind) {
  Kind& known = at(kind);
  if (std::exchange(known.is_known, true)) return known;
  // Watching takes an eighth of a client's work for a cheap command. A costly one renews it.
  known.watched_for = 0;
  known_.push_back(kind);
  return known;
}

/// Returns the stream's estimate for the command's kind, or null if it has a costlier kind.
CommandCost* AdmissionControl::own_estimate(const Reported& command, bool is_costly) {
  const std::uint16_t number = number_of(command.cost.kind);
  CommandCost& slot = slot_of(command.stream);
  if (is_costly) at(number).watched_for = kWatchedSeconds;
  const bool takes_slot = is_costly || (is_cheap(slot) && at(number).watched_for != 0);
  if (takes_slot && slot.kind != number) slot = {.kind = number};
  return slot.kind == number ? &slot : nullptr;
}

/// A command of constant time that has taken long makes only its own stream costly.
void AdmissionControl::learn_share(const Reported& command, Nanos share, Nanos backlog) {
  const std::uint16_t number = command.cost.kind;
  const Nanos least = is_constant(number) ? kConstantTimeMax : kCostlyCommand;
  Kind& kind = learn(number);
  if (CommandCost* const own = own_estimate(command, share >= least)) {
    follow_sample(own->nanos, share, kStreamEstimateFall, least);
  }
  if (is_constant(number)) return;
  follow_sample(kind.usual.nanos, share, kKindEstimateFall, least);
  // The estimate of a kind with a few costly commands among many cheap ones is mostly 0, so only
  // its limit keeps the backlog short.
  Lane& lane = lane_of(number);
  const std::uint32_t used = std::min(lane.limit, lane.in_flight);
  if (command.cost.nanos == 0 && backlog > WorkWindow::target_for(share) &&
      used * share > kBurstWorkMax) {
    lane.limit = std::max(used / 2, kLimitLeast);
    lane.peak = 0;
  }
}

/// A service executes several commands in one call, so the time is divided by their estimates.
/// Those of constant time are blamed only if no other can be.
void AdmissionControl::on_report(std::span<const Reported> commands, Nanos spent, Nanos backlog,
                                 Nanos sent_at, Nanos now) {
  const auto weight = [](const Reported& each) {
    constexpr double kNextToNothing = 1e-3;
    if (is_constant(each.cost.kind) && each.cost.nanos == 0) return kNextToNothing;
    return static_cast<double>(std::max(each.cost.nanos, kCheapCommandNanos));
  };
  double weights = 0;
  for (const Reported& each : commands) weights += weight(each);
  Nanos most = 0;
  for (const Reported& each : commands) {
    if (each.cost.kind == 0) continue;
    const auto share = static_cast<Nanos>(static_cast<double>(spent) * (weight(each) / weights));
    learn_share(each, share, backlog);
    if (is_limited(each.cost.kind) || share >= kConstantTimeMax) most = std::max(most, share);
  }
  if (most < kCostlyCommand) return;
  lacks_report_ = false;
  budget_for(most).window.on_report(most, backlog, sent_at, now);
}

/// In a backlog, the replica that is ahead often answers a query before the replier reports. Other
/// late reports come from a replica that lags, and that nobody waits for.
void AdmissionControl::on_late_report(Nanos each, Nanos backlog, Nanos now) {
  if (!std::exchange(lacks_report_, false)) return;
  budget_for(each).window.on_report(each, backlog, now - backlog - each, now);
}

void AdmissionControl::on_answer(const Reported& command, Evidence evidence,
                                 std::size_t reply_bytes) {
  constexpr std::uint64_t kLongKib = kLongReplyBytes >> 10U;
  const std::uint16_t number = command.cost.kind;
  if (evidence == Evidence::kNone) {
    lacks_report_ |= command.cost.nanos != 0;
    if (!at(number).is_known && is_limited(number)) return;
  } else if (Lane& lane = lane_of(number); lane.should_grow()) {
    ++lane.limit;
  }
  Kind& kind = learn(number);
  CommandCost* const own = own_estimate(command, reply_bytes >= kLongReplyBytes);
  follow_sample(kind.usual.reply_kib, reply_bytes >> 10U, kKindEstimateFall, kLongKib);
  if (own != nullptr)
    follow_sample(own->reply_kib, reply_bytes >> 10U, kStreamEstimateFall, kLongKib);
  if (evidence != Evidence::kCheap) return;
  if (is_constant(number)) {
    if (own != nullptr) own->nanos = 0;
    return;
  }
  follow_sample(kind.usual.nanos, 0, kKindEstimateFall, kCostlyCommand);
  if (own != nullptr) follow_sample(own->nanos, 0, kStreamEstimateFall, kCostlyCommand);
}

/// A limit that is not used shrinks again, because the kind's next burst may be a costly one.
void AdmissionControl::age(Nanos now) {
  const Nanos seconds = 1 + std::min<Nanos>((now - ages_at_) / kSecond, kWatchedSeconds);
  ages_at_ = now + kSecond;
  for (const std::uint16_t number : known_) {
    Kind& kind = at(number);
    for (Lane& lane : kind.lanes) {
      const bool is_in_use = lane.peak != 0 && seconds == 1;
      const std::uint32_t kept = is_in_use
                                     ? std::max(2 * lane.peak, lane.limit - lane.limit / kLimitLeak)
                                     : std::max(2 * lane.in_flight, lane.limit >> seconds);
      lane.limit = std::clamp(kept, kLimitLeast, lane.limit);
      lane.peak = lane.in_flight;
    }
    kind.ended_calmly_before = std::exchange(kind.ended_calmly, 0) >> (seconds - 1);
    if (is_cheap(kind.usual)) kind.watched_for -= std::min<Nanos>(kind.watched_for, seconds);
  }
}

}  // namespace annulus::statemachine
