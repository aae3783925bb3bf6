#include "tests/sim/checkers/event_checker.h"

#include <algorithm>
#include <string_view>

#include "consensus/rules.h"
#include "dataplane/hash.h"
#include "services/native/decode.h"
#include "services/redis/body.h"
#include "tests/sim/cluster/cluster_plan.h"

namespace annulus::sim {
namespace {

namespace kv = statemachine::kv;

constexpr std::string_view kKeyspacePrefix = "__keyspace@0__:";
constexpr std::string_view kKeyeventPrefix = "__keyevent@0__:";

std::string event_text(const Event& event) {
  return event.key.empty() ? "nothing" : "'" + event.name + "' of " + event.key;
}

bool has_op(const Operation& operation, kv::KvOp op) {
  return operation.service == kKvService && static_cast<kv::KvOp>(operation.body[0]) == op;
}

kv::KvCommand native_command(const Operation& operation) {
  kv::KvCommand command;
  CHECK(decode(as_bytes(operation.body), command) == CommandStatus::kOk);
  return command;
}

/// From level 7 on, the sweep of a class may stop after so many keys, or after the fields of a
/// hash.
constexpr std::uint32_t kSweptKeysLeast = 4;

std::uint32_t class_of_event_key(const std::string& key) {
  return static_cast<std::uint32_t>(dataplane::hash_bytes(as_bytes(key)) >> 56U);
}

/// It compares the key class and the position in it.
bool is_among(const std::string& key, Bytes victims) {
  const std::uint64_t hash = dataplane::hash_bytes(as_bytes(key));
  return std::ranges::any_of(kv::wire_items<kv::Victim>(victims), [hash](const kv::Victim& victim) {
    return victim.locator >> 24U == hash >> 24U;
  });
}

}  // namespace

EventChecker::EventChecker(const Replay& replay, const HubLog& log, Failure& failure,
                           Counts& counts)
    : replay_(replay), log_(log), failure_(failure), counts_(counts), model_(kLongReplyBytesMax) {
  model_.record_events(&expected_);
}

std::vector<Placed> EventChecker::run() {
  std::vector<Placed> order = replay_.placed();
  std::size_t at = 0;
  for (const auto& [instance, end] : log_.ends()) {
    end_ = end;
    swept_.clear();
    for (; at < order.size() && replay_.placed_at()[at] == instance && !failure_.failed(); ++at) {
      const Operation& operation = replay_.operations()[order[at].operation - 1];
      if (!changes_nothing(operation.service, as_bytes(operation.body))) {
        check_write(operation, order[at]);
      }
    }
    if (failure_.failed()) break;
    if (next_ == end_) continue;
    failure_.set("events: no command of instance " + std::to_string(instance) + " explains " +
                 event_text(next()));
  }
  return order;
}

void EventChecker::check_write(const Operation& write, Placed& place) {
  expected_.clear();
  is_native_write_ =
      !kv::redis::is_redis_body(as_bytes(write.body)) && !has_op(write, kv::KvOp::kTime);
  model_.apply(write.service, as_bytes(write.body), write.outcome.reply);
  if (has_op(write, kv::KvOp::kTime)) return check_tick(write, place);
  if (has_op(write, kv::KvOp::kEvict)) return take_victims(write, place);
  if (has_op(write, kv::KvOp::kSetEviction)) {
    const kv::EvictionRule rule{static_cast<std::uint32_t>(native_command(write).first)};
    if (rule.is_newer_than(rule_)) rule_ = rule;
  }
  for (const Event& event : expected_) {
    if (event.name == "new" && keys_[event.key].owes_expired)
      ++counts_["events.expired_keys_replaced"];
  }
  while (take_expiry()) {
  }
  for (const Event& event : expected_) expect(event, write);
  if (!expected_.empty()) take_overdraft(write, place);
}

/// A tick which sweeps finds all that has expired, except in a class where it has done a full step.
void EventChecker::check_tick(const Operation& tick, const Placed& place) {
  for (const Event& event : expected_) {
    KeyState& key = keys_[event.key];
    key.exists = event.name == "hexpired";
    key.is_emptied = event.name == "emptied";
    key.owes_expired = !key.exists;
    // One "hexpired" stands for any number of fields, and may have been taken for an earlier tick.
    key.owes_hexpired = key.exists && key.last_event != "hexpired";
  }
  while (take_expiry()) {
  }
  if ((native_command(tick).flags & kv::kNoSweep) != 0) return;
  const bool may_stop = consensus::Rules{place.feature_level}.sweeps_earliest_first();
  for (const auto& [name, key] : keys_) {
    if (!key.owes_expired && !key.owes_hexpired) continue;
    if (may_stop && swept_[class_of_event_key(name)] >= kSweptKeysLeast) continue;
    failure_.set("events: none reports the expiry of " + name + " or its fields, up to " +
                 describe(tick));
  }
}

void EventChecker::expect(const Event& event, const Operation& write) {
  KeyState& key = keys_[event.key];
  while (take_expiry()) {
  }
  if (next() != event || key.owes_expired) {
    const Event missing = key.owes_expired ? Event{event.key, "expired"} : event;
    return failure_.set("events: " + event_text(next()) + " comes in place of " +
                        event_text(missing) + ", for " + describe(write));
  }
  ++next_;
  ++counts_["events.compared"];
  key.exists = event.name != "del" && event.name != "rename_from";
  key.owes_hexpired = false;
  key.last_event = event.name;
  if (event.name == "set") key.set_at = write.invoked;
  if (event.name != "set" && event.name != "expire" && event.name != "setrange") key.set_at = 0;
}

/// These events come when the replica removes what has expired, which any write may do. Returns
/// false unless the next message is one of them, and is justified.
bool EventChecker::take_expiry() {
  const Event event = next();
  const auto found = keys_.find(event.key);
  if (found == keys_.end()) return false;
  KeyState& key = found->second;
  // A native write cannot ask for the events of hashes, so it reports only the end of one.
  const bool lacks_hexpired = is_native_write_ && key.owes_expired && key.is_emptied;
  if (event.name == "hexpired") {
    ++counts_["events.fields_expired"];
  } else if (event.name == "expired" && key.owes_expired) {
    ++counts_["events.keys_expired"];
  } else if (event.name == "del" && !key.exists &&
             (key.last_event == "hexpired" || lacks_hexpired)) {
    ++counts_["events.hashes_ended"];
  } else {
    return false;
  }
  swept_[class_of_event_key(event.key)] += event.name == "hexpired" ? kSweptKeysLeast : 1;
  if (event.name != "hexpired") key.owes_expired = false;
  key.owes_hexpired = false;
  key.last_event = event.name;
  ++next_;
  return true;
}

void EventChecker::take_overdraft(const Operation& write, Placed& place) {
  while (!failure_.failed()) {
    if (take_expiry()) continue;
    if (next().name != "evicted" || is_next_in_keyevent_channel()) return;
    ++counts_["eviction.by_overdraft"];
    evict(next().key, write, place);
  }
}

void EventChecker::take_victims(const Operation& eviction, Placed& place) {
  const Bytes victims = native_command(eviction).value;
  const Nanos surveyed = surveyed_at(eviction, victims);
  while (!failure_.failed()) {
    if (take_expiry()) continue;
    const Event event = next();
    if (event.name != "evicted" || !is_next_in_keyevent_channel()) break;
    if (!is_among(event.key, victims)) {
      failure_.set("eviction: " + event.key + " is no victim of " + describe(eviction));
    } else if (keys_[event.key].exists && keys_[event.key].set_at > surveyed) {
      failure_.set("eviction: " + event.key + " has changed since the survey for " +
                   describe(eviction));
    }
    ++counts_["eviction.by_survey"];
    evict(event.key, eviction, place);
  }
  for (const auto& [name, key] : keys_) {
    if (key.exists && key.set_at > surveyed && is_among(name, victims)) {
      ++counts_["eviction.changed_victims_spared"];
    }
  }
}

/// A hash whose fields have all expired can be evicted too, although it no longer exists.
void EventChecker::evict(const std::string& key, const Operation& write, Placed& place) {
  if (!covers_all_keys(rule_.policy()) && model_.contains(key)) {
    ++counts_["eviction.by_volatile_policy"];
    if (!model_.has_expiry(key)) {
      failure_.set("eviction: " + std::string(name_of(rule_.policy())) + " removes " + key +
                   ", which has no TTL, with " + describe(write));
    }
  }
  model_.evict(key);
  place.evicted.push_back(key);
  keys_[key] = {.last_event = "evicted"};
  ++next_;
}

/// Returns when the last survey that has named these victims was answered.
Nanos EventChecker::surveyed_at(const Operation& eviction, Bytes victims) const {
  Nanos latest = 0;
  for (const Operation& survey : replay_.operations()) {
    if (has_op(survey, kv::KvOp::kSurvey) && survey.returned <= eviction.invoked &&
        survey.outcome.reply.find(kv::as_text(victims)) != std::string::npos) {
      latest = std::max(latest, survey.returned);
    }
  }
  return latest == 0 ? eviction.invoked : latest;
}

Event EventChecker::next() const {
  if (next_ >= end_) return {};
  const auto& [channel, payload] = log_.messages()[next_];
  if (channel.starts_with(kKeyeventPrefix))
    return {payload, channel.substr(kKeyeventPrefix.size())};
  return {channel.substr(channel.starts_with(kKeyspacePrefix) ? kKeyspacePrefix.size() : 0),
          payload};
}

bool EventChecker::is_next_in_keyevent_channel() const {
  return log_.messages()[next_].channel.starts_with(kKeyeventPrefix);
}

}  // namespace annulus::sim
