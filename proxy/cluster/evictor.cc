#include "proxy/cluster/evictor.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "services/kv/eviction/eviction_protocol.h"

namespace annulus::proxy {
namespace {

namespace kv = statemachine::kv;

/// While clients send commands, their reads reach the other replicas after one of these intervals.
constexpr Nanos kBusySurveyInterval = 10 * kMillisecond;
constexpr Nanos kCalmSurveyInterval = 100 * kMillisecond;
/// Native clients can fill the store while the proxies are idle.
constexpr Nanos kIdleSurveyInterval = kSecond;
/// A replica that has restarted in a busy store waits only briefly for the records of the others.
constexpr Nanos kIdleBusySurveyInterval = 200 * kMillisecond;
/// After this time writes go ahead without an allowance, and the replicas evict for them.
constexpr Nanos kEvictionWaitMax = kSecond;

/// An entry weighs about so much more than the command that writes it.
std::int64_t likely_growth(std::uint32_t body_bytes) { return std::int64_t{body_bytes} + 32; }

std::vector<std::byte> eviction_body(const kv::KvRequest& request) {
  std::vector<std::byte> body(kv::body_bytes(request));
  kv::encode(request, body);
  return body;
}

}  // namespace

/// Returns false until the store has reported its status. A replica may be loading until then, and
/// all commands behind a survey would wait for the end of that.
bool Evictor::follow_settings() {
  if (rule_ == state_.eviction && group_starts_ == state_.group_starts) return true;
  if (state_.shared.store_limit_bytes == 0) return false;
  rule_ = state_.eviction;
  group_starts_ = state_.group_starts;
  partitions_.resize(std::max<std::size_t>(partitions_.size(), std::bit_width(group_starts_)));
  for (std::uint32_t place = 0; place < partitions_.size(); ++place) {
    Partition& partition = partitions_[place];
    partition.is_in_use = state_.has_group_at(place);
    partition.leader = place;
    partition.group.reset();
    partition.needs_rule = true;
    partition.waiting_bytes = 0;
  }
  on_limit_changed();
  return true;
}

void Evictor::on_limit_changed() {
  for (Partition& partition : partitions_) {
    partition.credit_bytes = 0;
    partition.is_outdated = true;
  }
}

std::span<Evictor::Partition> Evictor::partitions_of(std::uint32_t place) {
  if (place >= partitions_.size()) return partitions_;
  return {&partitions_[place], 1};
}

std::int64_t Evictor::long_bytes_in_flight() {
  std::erase_if(long_writes_, [](const LongWrite& write) {
    const Connection& sender = *write.connection;
    return sender.id != write.connection_id || sender.pending == 0 ||
           sender.waits_for != WaitsFor::kLongSession;
  });
  std::int64_t sum = 0;
  for (const LongWrite& write : long_writes_) sum += write.bytes;
  return sum;
}

bool Evictor::admits(std::uint32_t place, std::uint32_t body_bytes, Nanos now) {
  if (!follow_settings()) return true;
  const std::int64_t growth = likely_growth(body_bytes);
  const std::int64_t unseen = body_bytes > whole_bytes_max_ ? long_bytes_in_flight() : 0;
  bool is_admitted = true;
  for (const Partition& each : partitions_of(place)) {
    if (!each.is_in_use) continue;
    Partition& leader = partitions_[each.leader];
    if (unseen > leader.allowance_bytes) return false;
    if (rule_.evicts() ? growth <= leader.credit_bytes : !leader.needs_rule) continue;
    leader.waiting_bytes = std::max(leader.waiting_bytes, growth);
    leader.held_since = std::min(leader.held_since, now);
    is_admitted &= now - leader.held_since >= kEvictionWaitMax;
  }
  return is_admitted;
}

void Evictor::charge(const Connection& connection, std::uint32_t place, std::uint32_t body_bytes) {
  if (!rule_.evicts()) return;
  if (body_bytes > whole_bytes_max_) {
    long_writes_.push_back({&connection, connection.id, body_bytes});
  }
  const std::span<Partition> partitions = partitions_of(place);
  const int groups = partitions.size() == 1 ? 1 : std::popcount(group_starts_);
  for (const Partition& each : partitions) {
    Partition& leader = partitions_[each.leader];
    leader.credit_bytes -= std::max(likely_growth(body_bytes), leader.charge_bytes_min) / groups;
    leader.has_writes = true;
  }
}

/// Returns when the next round of an idle partition begins.
Nanos Evictor::due_at(std::uint32_t place) const {
  const Partition& partition = partitions_[place];
  if (!partition.is_in_use) return kNever;
  if (partition.needs_rule) return partition.retry_at;
  if (!rule_.evicts()) return kNever;
  const bool is_leader = partition.leader == place;
  if (is_leader && (partition.is_urgent || partition.is_outdated || partition.waiting_bytes != 0 ||
                    2 * partition.credit_bytes < partition.allowance_bytes)) {
    return partition.retry_at;
  }
  const bool has_traffic =
      partition.commands_seen != 1 + state_.counters[ProxyCounter::kCommandsReplicated].get();
  if (has_traffic && is_leader) {
    return partition.surveyed_at + (partition.is_busy ? kBusySurveyInterval : kCalmSurveyInterval);
  }
  if (!has_traffic && !state_.is_first()) return kNever;
  return partition.surveyed_at +
         (partition.is_busy ? kIdleBusySurveyInterval : kIdleSurveyInterval);
}

Nanos Evictor::earliest_work(Nanos now) const {
  Nanos earliest = rule_ == state_.eviction ? kNever : now + kMillisecond;
  for (std::uint32_t place = 0; place < partitions_.size(); ++place) {
    const Partition& partition = partitions_[place];
    if (partition.step == Step::kIdle) earliest = std::min(earliest, due_at(place));
    if (!partition.unsent.empty() || partition.waiting_bytes != 0) {
      earliest = std::min(earliest, now + kMillisecond);
    }
  }
  return std::max(earliest, now);
}

void Evictor::advance(Nanos now) {
  if (!follow_settings()) return;
  for (std::uint32_t place = 0; place < partitions_.size(); ++place) {
    if (partitions_[place].step == Step::kIdle && now >= due_at(place)) begin_round(place, now);
    send(place, now);
  }
}

void Evictor::begin_round(std::uint32_t place, Nanos now) {
  Partition& partition = partitions_[place];
  partition.is_outdated = partition.has_failed = false;
  partition.step = partition.needs_rule ? Step::kSettingRule : Step::kSurveying;
  if (partition.needs_rule) {
    partition.unsent.push_back(eviction_body({.op = kv::KvOp::kSetEviction, .first = rule_.bits}));
    return;
  }
  partition.surveyed_at = now;
  partition.surveyed_bytes = partition.waiting_bytes;
  partition.commands_seen = 1 + state_.counters[ProxyCounter::kCommandsReplicated].get();
  std::uint8_t flags = kv::kWithExchange;
  if (partition.leader != place) {
    flags |= kv::kHeadOnly;
  } else if (state_.events != 0) {
    flags |= kv::kLeaveRoomForEvents;
  }
  partition.unsent.push_back(
      eviction_body({.op = kv::KvOp::kSurvey, .flags = flags, .first = partition.surveyed_bytes}));
}

void Evictor::send(std::uint32_t place, Nanos now) {
  Partition& partition = partitions_[place];
  for (; !partition.unsent.empty(); partition.unsent.pop_front(), ++partition.in_flight) {
    std::uint8_t flags = 0;
    // A survey has to see the writes that are still on their way.
    if (partition.step == Step::kSurveying) {
      flags = statemachine::kReadOnly;
      if (partition.has_writes) flags = statemachine::kOrderedRead;
    }
    if (!sessions_.submit_own(statemachine::PartitionMap::answered_by(place), flags,
                              partition.unsent.front(), tag_for(place), now))
      return;
    if (partition.step == Step::kSurveying) partition.has_writes = false;
  }
}

void Evictor::on_answer(const statemachine::Completion& completion, Nanos now) {
  Partition& partition = partitions_[id_of(completion)];
  --partition.in_flight;
  partition.has_failed |=
      completion.status != statemachine::CommandStatus::kOk ||
      (partition.step == Step::kSurveying && !take_survey(partition, completion.reply));
  if (partition.in_flight == 0 && partition.unsent.empty()) end_round(partition, now);
}

/// Returns false if the answer is malformed.
bool Evictor::take_survey(Partition& partition, std::span<const std::byte> answer) {
  partition.step = Step::kEvicting;
  if (answer.size() < sizeof(kv::SurveyHead)) return false;
  const auto head = kv::decode_as<kv::SurveyHead>(answer.first(sizeof(kv::SurveyHead)));
  answer = answer.subspan(sizeof head);
  if (!take_exchange(partition, answer)) return false;
  const std::size_t victim_bytes = head.victims * sizeof(kv::Victim);
  if (answer.size() < victim_bytes) return false;

  if (partition.is_in_use && std::exchange(partition.group, head.first_class) != head.first_class) {
    for (Partition& each : partitions_) {
      if (!each.group) continue;
      const auto first = std::ranges::find(partitions_, each.group, &Partition::group);
      each.leader = static_cast<std::uint32_t>(first - partitions_.begin());
    }
  }
  partition.needs_rule |= rule_.is_newer_than({head.rule});
  // No allowance means that the whole margin is gone. Each round then admits one write, and their
  // number doubles with each round that has had writes and is not behind.
  if (head.allowance_bytes == 0) {
    partition.charge_bytes_min = std::max(partition.charge_bytes_min, partition.allowance_bytes);
  } else if (head.is_behind == 0 && partition.credit_bytes < partition.allowance_bytes) {
    partition.charge_bytes_min /= 2;
  }
  partition.allowance_bytes =
      static_cast<std::int64_t>(head.allowance_bytes / state_.shared.threads.size());
  partition.is_urgent = head.is_behind != 0;
  partition.is_busy = head.is_busy != 0;
  if (!answer.empty()) partition.commands_seen = 0;
  queue_evictions(partition, answer.first(victim_bytes), answer.subspan(victim_bytes));
  return true;
}

/// Takes the ExchangeHead and its PassedUses off `answer`. Returns false if they are malformed.
bool Evictor::take_exchange(Partition& partition, std::span<const std::byte>& answer) const {
  if (answer.size() < sizeof(kv::ExchangeHead)) return false;
  const auto head = kv::decode_as<kv::ExchangeHead>(answer.first(sizeof(kv::ExchangeHead)));
  const std::size_t passed_bytes = head.passed_uses * sizeof(kv::PassedUse);
  if (answer.size() < sizeof head + passed_bytes) return false;
  std::span<const std::byte> passed = answer.subspan(sizeof head, passed_bytes);
  answer = answer.subspan(sizeof head + passed_bytes);

  if (head.wants_exchange != 0) {
    partition.unsent.push_back(
        eviction_body({.op = kv::KvOp::kEvict, .flags = kv::kBeginExchange}));
  }
  if (head.is_receiving != 0 || !passed.empty()) partition.commands_seen = 0;
  while (!passed.empty()) {
    kv::KvRequest request{.op = kv::KvOp::kEvict, .flags = kv::kHasPassedUses};
    request.expected =
        passed.first(std::min(passed.size(), items_bytes_max(sizeof(kv::PassedUse))));
    passed = passed.subspan(request.expected.size());
    partition.unsent.push_back(eviction_body(request));
  }
  return true;
}

/// Returns how many bytes of whole items one kEvict carries.
std::size_t Evictor::items_bytes_max(std::size_t item_bytes) const {
  return (std::min(whole_bytes_max_ / 2, kv::kNarrowValueBytesMax) - sizeof(kv::KvHead)) /
         item_bytes * item_bytes;
}

void Evictor::queue_evictions(Partition& partition, std::span<const std::byte> victims,
                              std::span<const std::byte> uses) const {
  const std::size_t room = items_bytes_max(sizeof(kv::Victim));
  while (!victims.empty() || !uses.empty()) {
    kv::KvRequest request{.op = kv::KvOp::kEvict};
    request.value = victims.first(std::min(victims.size(), room));
    request.expected = uses.first(std::min(uses.size(), room - request.value.size()));
    victims = victims.subspan(request.value.size());
    uses = uses.subspan(request.expected.size());
    partition.unsent.push_back(eviction_body(request));
    if (!request.value.empty()) redis::set_native_events(partition.unsent.back(), state_.events);
  }
}

/// The writes that still have to wait say so again.
void Evictor::end_round(Partition& partition, Nanos now) {
  const Step step = std::exchange(partition.step, Step::kIdle);
  partition.waiting_bytes = 0;
  if (partition.has_failed) partition.retry_at = now + kCalmSurveyInterval;
  if (partition.has_failed || partition.is_outdated) return;
  if (step == Step::kSettingRule) {
    partition.needs_rule = false;
    partition.is_urgent = true;
    partition.held_since = kNever;
    return;
  }
  partition.credit_bytes =
      partition.allowance_bytes + (partition.is_urgent ? 0 : partition.surveyed_bytes);
  if (partition.credit_bytes > partition.surveyed_bytes) partition.held_since = kNever;
}

}  // namespace annulus::proxy
