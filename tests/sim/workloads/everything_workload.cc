#include "tests/sim/workloads/everything_workload.h"

#include <algorithm>
#include <utility>
#include <vector>

#include "services/kv/eviction/eviction_protocol.h"
#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_protocol.h"

namespace annulus::sim {
namespace {

namespace kv = statemachine::kv;

constexpr std::uint64_t kSimHubMember = 1;
constexpr std::uint64_t kCacheKeys = 200;
/// The other clients read more slowly, so a client confirms all but this many messages.
constexpr std::uint64_t kUnconfirmedMessages = 1'000;
/// No batch has more commands, so none has two evictions. EventChecker could not tell theirs apart.
constexpr std::uint32_t kCommandsPerEviction = 50;

/// EventChecker finds the write that has caused an eviction by the write's own events. So no write
/// may use memory without raising one, as these do.
bool is_silent_write(Bytes body) {
  if (RedisRequest::is_one(body)) {
    return std::ranges::any_of(RedisRequest(body).words, [](const std::string& word) {
      return word == "xreadgroup" || word == "xclaim" || word == "script";
    });
  }
  const auto op = static_cast<kv::KvOp>(body[0]);
  return op == kv::KvOp::kCompareAndSet || op == kv::KvOp::kMove || op == kv::KvOp::kCopy;
}

kv::redis::EventMask event_mask(std::string_view letters) {
  return kv::redis::effective_events(kv::redis::parse_events(letters).value_or(0)) |
         kv::redis::kAsOutputs;
}

/// Most ticks leave the expired keys and fields in place, as they do in a large store.
void ask_for_events(std::span<std::byte> body, Rng& rng) {
  const kv::redis::EventMask events = event_mask("KAn");
  if (RedisRequest::is_one(body)) {
    kv::redis::set_events(*reinterpret_cast<kv::redis::BodyHead*>(body.data()), events);
  } else if (static_cast<kv::KvOp>(body[0]) == kv::KvOp::kTime) {
    kv::redis::set_tick_events(body, events);
    if (rng.chance(600'000)) reinterpret_cast<kv::KvHead*>(body.data())->flags = kv::kNoSweep;
  } else {
    kv::redis::set_native_events(body, events);
  }
}

/// The field is often read or written just after it has expired. Half of these hashes end with it.
Words draw_for_brief_field(Rng& rng, const std::string& writer) {
  const std::uint64_t number = rng.below(4);
  const std::string name = std::string(kRedisKeyPrefix) + "brief" + std::to_string(number);
  if (rng.coin()) return {"hget", name, "brief"};
  if (number % 2 == 0 && rng.chance(200'000)) return {"hset", name, "lasting", writer};
  return {"hsetex", name, "PX", std::to_string(rng.between(1, 10)), "FIELDS", "1", "brief", writer};
}

}  // namespace

Draw hub_read(std::uint64_t cursor) {
  const kv::redis::HubRequest request{.member = kSimHubMember, .cursor = cursor};
  return encode_redis({},
                      {std::string(kv::redis::kHubReadCommand), std::string(wire_text(request))});
}

Draw EverythingWorkload::draw(const std::string& writer, std::uint32_t submitted) {
  if (!has_joined_ || !has_policy_) return draw_setup(writer);
  if (!survey_.empty() && submitted >= evicts_from_) {
    evicts_from_ = submitted + kCommandsPerEviction;
    return draw_eviction();
  }
  if (rng_.chance(50'000)) {
    return to_draw(kv::KvRequest{.op = kv::KvOp::kSurvey, .flags = kv::kLeaveRoomForEvents});
  }
  if (rng_.chance(2'000)) return draw_policy();
  if (rng_.chance(50'000) && !has_missed_messages_) return hub_read(cursor_);
  if (rng_.chance(5'000)) return update_hub();
  for (;;) {
    Draw drawn = draw_any(writer);
    const std::span whole = std::as_writable_bytes(std::span{drawn.body});
    bool is_usable = !RedisRequest::is_one(whole) || whole.size() <= body_bytes_max_;
    for_each_part(drawn.service, whole, [&](std::uint8_t service, Bytes part) {
      if (service != kKvService || changes_nothing(service, part)) return;
      is_usable &= !is_silent_write(part);
      const auto offset = static_cast<std::size_t>(part.data() - whole.data());
      ask_for_events(whole.subspan(offset, part.size()), rng_);
    });
    if (is_usable) return drawn;
  }
}

/// The store stays empty until somebody receives its events, and there is a policy.
Draw EverythingWorkload::draw_setup(const std::string& writer) {
  if (rng_.coin()) return has_joined_ || rng_.coin() ? draw_policy() : update_hub();
  return to_draw(statemachine::btree::BtreeRequest{
      .op = statemachine::btree::BtreeOp::kInsert, .key = 0, .value = as_bytes(writer)});
}

Draw EverythingWorkload::draw_any(const std::string& writer) {
  commands_.set_scope({.writer = writer});
  const std::uint64_t choice = rng_.below(100);
  if (choice < 9) return draw_cache_entry(writer);
  if (choice < 14) return draw_cache_read();
  if (choice < 26) return draw_script(writer);
  if (choice < 31) return redis_.encode(commands_.draw_field_expiry());
  if (choice < 36) return redis_.encode(draw_for_brief_field(rng_, writer));
  if (choice < 37) return redis_.encode({"publish", "news", writer});
  if (choice < 39) return to_draw(kv::KvRequest{.op = kv::KvOp::kTime, .first = redis_.now()});
  return choice < 75 ? redis_.draw(writer) : native_.draw(kCommonKeys, writer);
}

std::string EverythingWorkload::cache_key() {
  return "cache:" + std::to_string(rng_.below(kCacheKeys));
}

/// The gap before the offset fills the store without being sent. A rare entry is larger than the
/// memory that eviction keeps free, so it and the writes after it meet the limit.
Draw EverythingWorkload::draw_cache_entry(const std::string& writer) {
  const std::string name = cache_key();
  const std::int64_t bytes =
      rng_.chance(15'000) ? limit_bytes_ * 2 / 5 : rng_.between(100, limit_bytes_ / 25);
  Draw group = empty_group();
  append_part(group, to_draw(kv::KvRequest{.op = kv::KvOp::kPutTimed,
                                           .key = as_bytes(name),
                                           .value = as_bytes(writer),
                                           .first = redis_.now(),
                                           .last = rng_.between(1, rng_.coin() ? 200 : 100'000)}));
  append_part(group, to_draw(kv::KvRequest{.op = kv::KvOp::kWriteRange,
                                           .key = as_bytes(name),
                                           .value = as_bytes(writer),
                                           .first = bytes}));
  return group;
}

Draw EverythingWorkload::draw_cache_read() {
  if (rng_.coin()) return to_draw(kv::KvOp::kExist, {cache_key(), cache_key(), cache_key()});
  const std::string name = cache_key();
  return to_draw(kv::KvRequest{.op = kv::KvOp::kReadRange, .key = as_bytes(name), .last = 20});
}

/// Replicas stop guessing a script that escapes often, so this one nearly always names its keys.
Draw EverythingWorkload::draw_script(const std::string& writer) {
  commands_.set_scope(
      {.writer = writer, .is_in_one_partition = rng_.chance(800'000), .is_nested = true});
  Words keys;
  Words values;
  for (std::uint64_t left = 1 + rng_.below(3); left > 0; --left) {
    const Words words = rng_.chance(200'000) ? commands_.draw_field_expiry() : commands_.draw();
    add_to_script(values, words);
    for (const std::string& word : words) {
      if (word.starts_with(kRedisKeyPrefix)) keys.push_back(word);
    }
  }
  if (rng_.chance(10'000)) add_to_script(values, {"publish", "news", writer});
  if (rng_.chance(10'000)) keys = {cache_key()};
  // The comment makes it another script than the one of RedisWorkload, which escapes often.
  Words words{"eval", "--[[guessed]] " + std::string(kCommandsScript), std::to_string(keys.size())};
  words.insert(words.end(), keys.begin(), keys.end());
  words.insert(words.end(), values.begin(), values.end());
  return redis_.encode(words);
}

Draw EverythingWorkload::draw_policy() {
  const auto policy = static_cast<kv::EvictionPolicy>(
      1 + rng_.below(static_cast<std::uint64_t>(kv::EvictionPolicy::kAllKeysRandom)));
  rule_ = rule_.changed_to(policy, true);
  return to_draw(kv::KvRequest{.op = kv::KvOp::kSetEviction, .first = rule_.bits});
}

/// Only this command raises its events in the channels __keyevent@0__, by which EventChecker knows
/// them.
Draw EverythingWorkload::draw_eviction() {
  const std::string survey = std::exchange(survey_, {});
  const auto head = kv::decode_as<kv::SurveyHead>(as_bytes(survey).first(sizeof(kv::SurveyHead)));
  const Bytes items = as_bytes(survey).subspan(sizeof head);
  const std::size_t victim_bytes = head.victims * sizeof(kv::Victim);
  Draw drawn = to_draw(kv::KvRequest{.op = kv::KvOp::kEvict,
                                     .value = items.first(victim_bytes),
                                     .expected = items.subspan(victim_bytes)});
  kv::redis::set_native_events(std::as_writable_bytes(std::span{drawn.body}), event_mask("EA"));
  return drawn;
}

/// The time lies far ahead, so that the lease outlasts any run.
Draw EverythingWorkload::update_hub() const {
  const kv::redis::HubRequest request{0, kv::redis::HubAction::kJoin, kv::redis::kHubLogBytesMax,
                                      kSimHubMember,
                                      cursor_ - std::min(cursor_, kUnconfirmedMessages)};
  const kv::redis::HubSubscription all{kv::redis::ChannelKind::kPattern, 1};
  return encode_redis({.time = kv::kTimeMax / 2},
                      {std::string(kv::redis::kHubUpdateCommand), std::string(wire_text(request)),
                       std::string(wire_text(all)) + "*"});
}

void EverythingWorkload::on_reply(const Operation& operation) {
  if (operation.service != kKvService || operation.outcome.status != CommandStatus::kOk) return;
  const Bytes body = as_bytes(operation.body);
  const std::string& reply = operation.outcome.reply;
  if (!RedisRequest::is_one(body)) {
    has_policy_ |= static_cast<kv::KvOp>(body[0]) == kv::KvOp::kSetEviction;
    if (static_cast<kv::KvOp>(body[0]) != kv::KvOp::kSurvey) return;
    const auto head = kv::decode_as<kv::SurveyHead>(as_bytes(reply).first(sizeof(kv::SurveyHead)));
    if (kv::EvictionRule{head.rule}.is_newer_than(rule_)) rule_ = {head.rule};
    if (head.victims != 0) survey_ = reply;
    return;
  }
  const std::string name = RedisRequest(body).words[0];
  if (name == kv::redis::kHubReadCommand) on_hub_reading(reply);
  if (name != kv::redis::kHubUpdateCommand || !reply.starts_with(':')) return;
  has_joined_ = true;
  if (std::exchange(has_missed_messages_, false)) cursor_ = std::stoull(reply.substr(1));
}

void EverythingWorkload::on_hub_reading(std::string_view reply) {
  has_missed_messages_ |= reply.starts_with('-');
  reply.remove_prefix(reply.find('\n') + 1);
  kv::redis::HubReading reading{};
  if (take_wire(reply, reading)) cursor_ = std::max(cursor_, reading.cursor.get());
}

}  // namespace annulus::sim
