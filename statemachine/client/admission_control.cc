#include "statemachine/client/admission_control.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch/cost_report.h"

namespace annulus::statemachine {
namespace {

/// A kind that nobody has measured counts as this costly, so that it is not repeated in a hurry.
constexpr std::uint32_t kUnknownKindNanos = kMillisecond;
/// A cheap command's share of a report is as if it took this long. One of constant time is blamed
/// only if no other can be.
constexpr std::uint32_t kCheapCommandNanos = kMicrosecond;
constexpr std::uint32_t kKindLimitLeast = 16;
/// So many replies, or so many KiB of shorter ones, keep every stage busy. More would leave the
/// caches, and make a worker give back and fault in its memory for each batch.
constexpr std::uint64_t kRepliesUnderWay = 6;
constexpr std::uint64_t kReplyKibLeast = 3U << 10U;
/// An estimate rises at once, and falls by these factors with each command. That of a kind falls
/// faster, because it also delays the streams that have done nothing costly.
constexpr std::uint32_t kKindEstimateFall = 4;
constexpr std::uint32_t kStreamEstimateFall = 2;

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
  if (const CommandCost& own = slot_of(stream); own.kind == kind) {
    cost.nanos = std::max(cost.nanos, own.nanos);
    cost.reply_kib = std::max(cost.reply_kib, own.reply_kib);
  }
  return cost;
}

Admittance AdmissionControl::judge_costly(const CommandCost& cost, Nanos now) {
  using enum Admittance::Verdict;
  const std::uint64_t kib_max =
      std::clamp(kRepliesUnderWay * cost.reply_kib, kReplyKibLeast, kReplyKibMax);
  const bool has_room = (cost.nanos == 0 || window_.admits(cost.nanos, now)) &&
                        (reply_kib_ == 0 || reply_kib_ + cost.reply_kib <= kib_max);
  // A reply takes about a microsecond for each KiB on its way to the user.
  return {has_room ? kFits : kWindowFull, cost.nanos + cost.reply_kib * kMicrosecond};
}

AdmissionControl::Kind& AdmissionControl::learn(std::uint16_t kind) {
  Kind& known = at(kind);
  if (std::exchange(known.is_known, true)) return known;
  known.limit = kKnownLimit;
  // Watching takes an eighth of a client's work for a cheap command. A costly one renews it.
  known.watched_for = 0;
  known_.push_back(kind);
  return known;
}

/// Returns the stream's estimate for the command's kind, or null if it needs none.
CommandCost* AdmissionControl::costly_slot(const Reported& command, bool is_costly) {
  CommandCost& slot = slot_of(command.stream);
  if (is_costly) {
    at(command.cost.kind).watched_for = kWatchedSeconds;
    if (slot.kind != command.cost.kind) slot = {.kind = command.cost.kind};
  }
  return slot.kind == command.cost.kind ? &slot : nullptr;
}

/// A service executes several commands in one call, so the time is divided by their estimates.
void AdmissionControl::on_report(std::span<const Reported> commands, Nanos spent, Nanos backlog,
                                 Nanos now) {
  const auto weight = [](const Reported& each) {
    const std::uint32_t least = each.cost.kind >= kConstantTime ? 1 : kCheapCommandNanos;
    return static_cast<double>(std::max(each.cost.nanos, least));
  };
  double weights = 0;
  for (const Reported& each : commands) weights += weight(each);
  Nanos most = 0;
  for (const Reported& each : commands) {
    if (each.cost.kind == 0) continue;
    const auto share = static_cast<Nanos>(static_cast<double>(spent) * weight(each) / weights);
    const bool is_costly = share >= kCostlyCommand;
    most = std::max(most, share);
    Kind& kind = learn(each.cost.kind);
    follow_sample(kind.usual.nanos, share, kKindEstimateFall, kCostlyCommand);
    if (CommandCost* const own = costly_slot(each, is_costly)) {
      follow_sample(own->nanos, share, kStreamEstimateFall, kCostlyCommand);
    }
    // The estimate of a kind with a few costly commands among many cheap ones is mostly 0.
    if (is_costly && each.cost.nanos == 0 && backlog > WorkWindow::target_for(share)) {
      kind.limit = std::max(std::min(kind.limit, kind.in_flight) / 2, kKindLimitLeast);
    }
  }
  if (most >= kCostlyCommand) window_.on_report(most, backlog, now);
}

void AdmissionControl::on_answer(const Reported& command, bool was_cheap, std::size_t reply_bytes) {
  constexpr std::uint64_t kLongKib = kLongReplyBytes >> 10U;
  Kind& kind = learn(command.cost.kind);
  if (2 * kind.in_flight > kind.limit) ++kind.limit;
  CommandCost* const own = costly_slot(command, reply_bytes >= kLongReplyBytes);
  for (const auto& [cost, fall] :
       {std::pair(&kind.usual, kKindEstimateFall), std::pair(own, kStreamEstimateFall)}) {
    if (cost == nullptr) continue;
    follow_sample(cost->reply_kib, reply_bytes >> 10U, fall, kLongKib);
    if (was_cheap) follow_sample(cost->nanos, 0, fall, kCostlyCommand);
  }
}

/// In a backlog, the replica that is ahead often answers a query before the replier reports. Such
/// an answer must not make a kind seem cheap, and its delay is the only sign of the backlog.
void AdmissionControl::on_cached_answer(const Reported& command, std::size_t reply_bytes,
                                        Nanos waited, Nanos now) {
  if (!at(command.cost.kind).is_known && is_limited(command.cost.kind)) return;
  on_answer(command, false, reply_bytes);
  const Nanos cost = command.cost.nanos;
  if (cost != 0) window_.on_report(cost, std::max<Nanos>(waited - cost, 0), now);
}

/// A limit that is not used shrinks again, because the kind's next burst may be a costly one.
void AdmissionControl::age(Nanos now) {
  const Nanos seconds = 1 + std::min<Nanos>((now - ages_at_) / kSecond, kWatchedSeconds);
  ages_at_ = now + kSecond;
  for (const std::uint16_t number : known_) {
    Kind& kind = at(number);
    kind.limit =
        std::min(kind.limit, std::max({kKnownLimit, 2 * kind.in_flight, kind.limit >> seconds}));
    if (is_cheap(kind.usual)) kind.watched_for -= std::min<Nanos>(kind.watched_for, seconds);
  }
}

}  // namespace annulus::statemachine
