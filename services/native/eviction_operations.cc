// The native operations of eviction_protocol.h.
#include <algorithm>
#include <vector>

#include "services/kv/eviction/victims.h"
#include "services/native/families.h"
#include "services/native/victim_sampler.h"
#include "services/redis/notifications/key_events.h"
#include "services/redis/pubsub/hub_receiver.h"

namespace annulus::statemachine::kv::native {
namespace {

/// Several proxies write at a time, and each may use up its allowance before its next survey.
constexpr std::int64_t kAllowancesPerMargin = 4;
/// This bounds the victims and the uses of a survey, for which all workers wait.
constexpr std::size_t kSurveyItemsMax = 8'192;

/// The result is empty for a worker that owns no class of this replica.
KeyClasses existing_classes(const Operation& op) {
  return {op.context.classes.first, std::min(op.context.classes.last, kKeyClasses - 1)};
}

/// Turns the records on or off by the rule, which a restarted replica does only now. Returns
/// whether there is a policy, and false in a replay.
bool follow_rule(const Operation& op) {
  const KeyClasses classes = existing_classes(op);
  if (classes.first > classes.last || op.context.uses.is_replaying(op.header)) return false;
  const bool evicts = op.table.clocks()[classes.first].eviction.evicts();
  op.context.uses.read_clock();
  UseRecords& records = op.table.index().uses();
  if (evicts && !records.has(UseRecords::kHasPolicy))
    op.table.use_exchange().note_missing_records();
  records.set_reason(UseRecords::kHasPolicy, evicts, op.context.uses.now(classes.first));
  return evicts;
}

EvictionRule oldest_rule(const Operation& op) {
  const KeyClasses classes = existing_classes(op);
  EvictionRule oldest = op.table.clocks().main().eviction;
  for (std::uint32_t c = classes.first; c <= classes.last; ++c) {
    const EvictionRule rule = op.table.clocks()[c].eviction;
    if (oldest.is_newer_than(rule)) oldest = rule;
  }
  return oldest;
}

bool is_half_full(const Operation& op) {
  return 2 * op.table.directory().counted_weight(existing_classes(op), op.owner.rules) >
         op.table.limit();
}

std::vector<Victim> plan_eviction(const Operation& op, std::size_t count_max, bool is_receiving,
                                  SurveyHead& head) {
  const KeyClasses classes = existing_classes(op);
  VictimSampler sampler(op.table, op.context.uses, classes);
  const VictimSampler::Estimate& estimate = sampler.estimate();
  op.table.index().uses().adapt_sharing_period(estimate.mean_idle);

  const std::int64_t limit = op.table.limit();
  const std::int64_t used = op.table.directory().counted_weight(classes, op.owner.rules);
  const std::int64_t margin = eviction_margin(op.table);
  // A restarted replica lets the others, which know the keys better, name victims first.
  std::int64_t wanted_free = estimate.lacks_records || is_receiving ? margin / 2 : margin;
  if ((op.command.flags & kLeaveRoomForEvents) != 0) {
    wanted_free += static_cast<std::int64_t>(redis::HubReceiver(op.table, classes).reserve_bytes());
  }
  // If keys without a TTL fill nearly all of the store, the others must keep some of the rest.
  const std::int64_t usable = covers_all_keys(policy_of(op.table, classes.first))
                                  ? limit
                                  : limit - used + estimate.keys * estimate.mean_weight;
  const std::int64_t waiting = std::min<std::int64_t>(op.command.first, UINT32_MAX);
  const std::int64_t fitting = waiting <= usable ? waiting : 0;
  wanted_free += 2 * std::min(fitting, margin);  // Other proxies may admit such writes too.
  wanted_free = fitting + std::clamp<std::int64_t>((usable - fitting) / 3, 0, wanted_free);

  // All proxies see a large excess at the same time, so each takes only a part of it.
  std::int64_t excess = used + wanted_free - limit;
  if (excess > 0 && is_receiving &&
      op.table.use_exchange().delays_victims(op.context.uses.now(classes.first))) {
    head.is_behind = 1;
    return {};
  }
  std::vector<Victim> victims;
  excess -= sampler.choose(std::min(excess, std::max(margin, excess / 3)), count_max, victims);
  const bool is_behind = !victims.empty() && excess > margin / kAllowancesPerMargin;
  head.allowance_bytes = static_cast<std::uint64_t>(
      (is_behind ? std::max<std::int64_t>(margin - excess, 0) : margin) / kAllowancesPerMargin);
  head.victims = static_cast<std::uint32_t>(victims.size());
  head.is_behind = is_behind ? 1 : 0;
  return victims;
}

/// It takes the latest uses of a class first.
std::vector<SharedUse> take_unshared(const Operation& op, std::size_t count_max) {
  const KeyClasses classes = existing_classes(op);
  const std::uint32_t count = classes.last - classes.first + 1;
  const std::uint32_t start = op.context.uses.random() % count;
  std::vector<SharedUse> uses;
  for (std::uint32_t i = 0; i < count; ++i) {
    std::vector<SharedUse>& queue =
        op.table.index().uses().of_class(classes.first + (start + i) % count).unshared;
    for (; !queue.empty() && uses.size() < count_max; queue.pop_back()) {
      uses.push_back(queue.back());
    }
  }
  return uses;
}

}  // namespace

void set_eviction(const Operation& op) {
  const EvictionRule rule{static_cast<std::uint32_t>(op.command.first)};
  if (!op.replies.rules().evicts_keys() || op.command.first != rule.bits || !rule.is_valid()) {
    return op.done(CommandStatus::kMalformed);
  }
  op.table.clocks().set_eviction(rule, op.context.classes);
  follow_rule(op);
  op.done(CommandStatus::kOk);
}

/// Its answer differs between replicas, so it must come as a read, of which nothing is kept.
void survey(const Operation& op) {
  if (op.header == nullptr || (op.header->flags & kReadOnly) == 0) {
    return op.done(CommandStatus::kMalformed);
  }
  const std::span<std::byte> room = op.replies.reserve(op.replies.reply_bytes_max());
  SurveyHead head{};
  head.rule = oldest_rule(op).bits;
  head.first_class = static_cast<std::uint8_t>(op.context.classes.first);
  const bool has_exchange = (op.command.flags & kWithExchange) != 0;
  ExchangeHead exchange{};
  const std::size_t head_bytes = sizeof head + (has_exchange ? sizeof exchange : 0);
  std::byte* end = room.data() + head_bytes;
  if (follow_rule(op) && (op.command.flags & kHeadOnly) == 0) {
    constexpr std::size_t kItemBytes = sizeof(PassedUse) + sizeof(Victim) + sizeof(SharedUse);
    const std::size_t count_max =
        std::min(kSurveyItemsMax, (room.size() - head_bytes) / kItemBytes);
    std::vector<PassedUse> passed;
    if (has_exchange) {
      const KeyClasses classes = existing_classes(op);
      const UseTime now = op.context.uses.now(classes.first);
      exchange = op.table.use_exchange().report(is_half_full(op), now);
      passed = op.table.use_exchange().take(classes, count_max, now);
      exchange.passed_uses = static_cast<std::uint32_t>(passed.size());
    }
    const std::vector<Victim> victims =
        plan_eviction(op, count_max, exchange.is_receiving != 0, head);
    const std::vector<SharedUse> uses = take_unshared(op, count_max);
    head.is_busy = is_half_full(op) || uses.size() == count_max || !passed.empty() ? 1 : 0;
    end = detail::write(end, std::as_bytes(std::span{passed}));
    end = detail::write(end, std::as_bytes(std::span{victims}));
    end = detail::write(end, std::as_bytes(std::span{uses}));
  }
  detail::write(room.data(), head);
  if (has_exchange) detail::write(room.data() + sizeof head, exchange);
  op.done(CommandStatus::kOk, static_cast<std::uint32_t>(end - room.data()));
}

void evict(const Operation& op) {
  const KvCommand& command = op.command;
  const bool begins_exchange = (command.flags & kBeginExchange) != 0;
  const bool has_passed_uses = (command.flags & kHasPassedUses) != 0;
  const Rules rules = op.replies.rules();
  const bool is_known =
      begins_exchange || has_passed_uses ? rules.tolerates_overdraft() : rules.evicts_keys();
  if (!is_known || command.value.size() % sizeof(Victim) != 0 ||
      command.expected.size() % (has_passed_uses ? sizeof(PassedUse) : sizeof(SharedUse)) != 0) {
    return op.done(CommandStatus::kMalformed);
  }
  if (follow_rule(op)) {
    const KeyClasses classes = existing_classes(op);
    const UseTime now = op.context.uses.now(classes.first);
    if (begins_exchange) op.table.use_exchange().begin(classes, now);
    if (has_passed_uses) {
      op.table.use_exchange().merge(op.table, wire_items<PassedUse>(command.expected), classes,
                                    now);
    } else {
      op.context.uses.note_shared(wire_items<SharedUse>(command.expected), classes);
    }
  }
  const redis::EventMask events = redis::events_of(command);
  const auto report = [&](Bytes key, std::uint32_t key_class, bool has_expired) {
    if (has_expired) return redis::output_expired(op.owner, events, key, key_class);
    redis::output_evicted(op.owner, events, key, key_class);
  };
  remove_victims(op.table, op.owner, wire_items<Victim>(command.value), op.context.classes, report);
  op.done(CommandStatus::kOk);
}

}  // namespace annulus::statemachine::kv::native
