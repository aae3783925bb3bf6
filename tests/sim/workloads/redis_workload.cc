#include "tests/sim/workloads/redis_workload.h"

#include <algorithm>
#include <vector>

#include "services/redis/command_table.h"
#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "statemachine/batch/over_budget.h"
#include "statemachine/conditional_group.h"

namespace annulus::sim {
namespace {

namespace wire = statemachine::kv::redis;

/// Together these elements exceed statemachine::kReplyBytesMax.
constexpr std::uint32_t kLongListElements = 1'300;
constexpr std::uint32_t kLongListElementBytes = 850;
constexpr std::size_t kBlockedMax = 4;

/// Such a command may need more than a script with declared keys may add.
bool copies_collection(const Words& words) {
  return words[0] == "copy" || words[0].ends_with("store");
}

}  // namespace

Draw encode_redis(const wire::BodyHead& head, const Words& words) {
  const std::vector<std::string_view> arguments(words.begin(), words.end());
  Draw draw{kKvService, false, std::string(wire::body_bytes(arguments), '\0')};
  wire::encode(head, arguments, std::as_writable_bytes(std::span{draw.body}));
  draw.read_only = !wire::find_command(arguments)->has(wire::kWrites);
  return draw;
}

void add_to_script(Words& arguments, const Words& command) {
  arguments.push_back(std::to_string(command.size()));
  arguments.insert(arguments.end(), command.begin(), command.end());
}

Draw RedisWorkload::encode(const Words& words, std::uint8_t flags) {
  return with_events(encode_redis({.flags = flags,
                                   .database = options_.is_unjudged && rng_.chance(100'000),
                                   .seed = static_cast<std::uint32_t>(rng_.next()),
                                   .time = static_cast<std::uint64_t>(now_)},
                                  words));
}

Draw RedisWorkload::with_events(Draw draw) const {
  if (!options_.has_events || draw.read_only) return draw;
  const wire::EventMask events =
      wire::effective_events(wire::parse_events("KAn").value_or(0)) | wire::kAsOutputs;
  const std::span body = std::as_writable_bytes(std::span{draw.body});
  if (wire::is_redis_body(body)) {
    wire::set_events(*reinterpret_cast<wire::BodyHead*>(body.data()), events);
  } else {
    wire::set_native_events(body, events);
  }
  return draw;
}

Draw RedisWorkload::draw_for_events(const std::string& writer) {
  if (rng_.coin()) return encode({"publish", "news", writer});
  // The second hub is that of a second group of replicas.
  const wire::HubRequest request{static_cast<std::uint8_t>(rng_.chance(200'000) ? 128 : 0),
                                 wire::HubAction::kJoin, 100'000, 1, 0};
  const wire::HubSubscription all{wire::ChannelKind::kPattern, 1};
  return encode({std::string(wire::kHubUpdateCommand), std::string(wire_text(request)),
                 std::string(wire_text(all)) + "*"});
}

Draw RedisWorkload::draw(const std::string& writer) {
  now_ += rng_.between(0, 1);
  for (;;) {
    Draw drawn = draw_any(writer);
    if (drawn.body.size() <= options_.body_bytes_max) return drawn;
  }
}

Draw RedisWorkload::draw_any(const std::string& writer) {
  commands_.set_scope({.writer = writer});
  if (!blocked_.empty() && rng_.chance(80'000)) {
    const Words words = std::move(blocked_.front());
    blocked_.pop_front();
    return encode(words, wire::kMayBlock | wire::kHasWaited);
  }
  if (options_.has_long_list && rng_.chance(8'000)) return draw_for_long_list(writer);
  if (options_.has_events && rng_.chance(80'000)) return draw_for_events(writer);
  const std::uint64_t choice = rng_.below(100);
  if (choice < 7) return encode(commands_.draw_blocking(), wire::kMayBlock);
  if (choice < 13) return draw_transaction(writer);
  if (choice < 20) return draw_script(writer);
  if (choice < 25) return draw_native(writer);
  if (choice < 27 && options_.has_one_clock) {
    return with_events(
        to_draw(statemachine::kv::KvRequest{.op = statemachine::kv::KvOp::kTime, .first = now_}));
  }
  if (choice < 37 && options_.is_unjudged) return draw_recording_script(writer);
  return encode(draw_command());
}

Words RedisWorkload::draw_command() {
  return options_.is_unjudged && rng_.chance(300'000) ? commands_.draw_unmodelled()
                                                      : commands_.draw();
}

/// A proxy translates these commands. Unlike the others, they can be executed before they are
/// decided.
Draw RedisWorkload::draw_native(const std::string& writer) {
  using statemachine::kv::KvOp;
  const std::string name = commands_.key_of_any_type();
  statemachine::kv::KvRequest request{.key = as_bytes(name)};
  request.op = pick(rng_, {KvOp::kRemove, KvOp::kRemove, KvOp::kRemove, KvOp::kExpire,
                           KvOp::kExpire, KvOp::kExpire, KvOp::kRead, KvOp::kRead, KvOp::kPut});
  if (request.op == KvOp::kPut) request.value = as_bytes(writer);
  if (request.op == KvOp::kExpire) {
    request.flags = statemachine::kv::kUsesHeadroom;
    request.first = now_;
    request.last = rng_.between(1, 60);
  }
  return with_events(to_draw(request));
}

Draw RedisWorkload::draw_transaction(const std::string& writer) {
  Draw group = empty_group();
  const std::uint64_t count = 1 + rng_.below(4);
  const bool exceeds_budget = options_.is_unjudged && rng_.chance(200'000);
  for (std::uint64_t left = count; left > 0; --left) {
    commands_.set_scope({.writer = writer, .is_nested = true});
    const std::uint64_t choice = rng_.below(100);
    append_part(group, choice < 10   ? draw_script(writer)
                       : choice < 20 ? draw_native(writer)
                       : choice < 25 ? encode(commands_.draw_blocking())
                                     : encode(draw_command()));
    // This ends a script at once, where a loop would take the time of a whole budget.
    if (exceeds_budget && left == count / 2 + 1) {
      append_part(group, encode({"eval_keys_ro", "return ('x'):rep(2^29)", "1",
                                 commands_.key_of_any_type()}));
    }
  }
  // With the mark it is undone, and otherwise it ends early.
  if (exceeds_budget && rng_.chance(700'000)) {
    statemachine::make_all_or_nothing(
        *reinterpret_cast<statemachine::AtomicHead*>(group.body.data()));
  }
  return group;
}

/// A script that does not declare its keys names one all the same, which selects its partition.
Draw RedisWorkload::draw_script(const std::string& writer) {
  const std::string text(kCommandsScript);
  if (options_.has_one_clock && options_.may_store_scripts && rng_.chance(60'000)) {
    return encode(rng_.coin() ? Words{"script", "load", text} : Words{"script", "flush"});
  }
  commands_.set_scope({.writer = writer, .is_in_one_partition = true, .is_nested = true});
  const bool declares_keys = rng_.coin();
  const bool may_write = declares_keys || options_.may_store_scripts;
  Words keys{commands_.key_of_any_type()};
  Words values;
  bool writes = false;
  if (declares_keys) keys.clear();
  for (std::uint64_t left = 1 + rng_.below(4); left > 0;) {
    const Words words = commands_.draw();
    const RedisRequest request(as_bytes(encode(words).body));
    if ((request.writes() && !may_write) || (declares_keys && copies_collection(words))) continue;
    --left;
    writes |= request.writes();
    add_to_script(values, words);
    if (!declares_keys) continue;
    for (const std::string& name : request.keys()) keys.push_back(name);
  }
  Words words{writes ? "eval" : "eval_ro", text, std::to_string(keys.size())};
  if (declares_keys) {
    words[0] = writes ? "eval_keys" : "eval_keys_ro";
    words[1] = "#!lua flags=declared-keys" + std::string(writes ? "\n" : ",no-writes\n") + text;
  } else if (options_.has_one_script_store && rng_.coin()) {
    words[0] = "evalsha";
    words[1] = kCommandsScriptDigest;
  }
  words.insert(words.end(), keys.begin(), keys.end());
  words.insert(words.end(), values.begin(), values.end());
  return encode(words);
}

/// Adds a hash of some replies to the state, so that replicas differ if their replies do.
Draw RedisWorkload::draw_recording_script(const std::string& writer) {
  commands_.set_scope({.writer = writer, .is_nested = true});
  const std::string text = "local function run() " + std::string(kCommandsScript) +
                           " end local sum = redis.sha1hex(cmsgpack.pack(run())):sub(1, 8) "
                           "return redis.pcall('incrby', KEYS[1], tonumber(sum, 16))";
  Words words{"eval", text, "1", std::string(kRedisKeyPrefix) + "replies"};
  for (std::uint64_t left = 1 + rng_.below(4); left > 0; --left) {
    add_to_script(words, commands_.draw_unmodelled());
  }
  return encode(words);
}

Draw RedisWorkload::draw_for_long_list(const std::string& writer) {
  const std::string name = commands_.key(RedisCommands::kLongList);
  const std::string elements = std::to_string(kLongListElements);
  const std::uint64_t choice = rng_.below(100);
  if (choice < 35) {
    return encode({"eval", std::string(kFillScript), "1", name, writer, elements,
                   std::to_string(kLongListElementBytes)});
  }
  if (choice < 65) return encode({"lrange", name, "0", "-1"});
  if (choice < 75) return encode({"lpop", name, elements});
  if (choice < 85) return encode({"lset", name, std::to_string(rng_.below(1'000)), writer});
  return encode({"del", name});
}

void RedisWorkload::on_reply(const Operation& operation, Counts& counts) {
  if (statemachine::is_over_budget(operation.outcome.status, as_bytes(operation.outcome.reply))) {
    ++counts["redis.transactions_over_budget"];
  }
  if (operation.service != kKvService || !RedisRequest::is_one(as_bytes(operation.body))) return;
  const RedisRequest request(as_bytes(operation.body));
  const std::string& name = request.words[0];
  const auto& [status, reply] = operation.outcome;
  ++counts["redis.commands"];
  counts["redis.refused_for_room"] += status == CommandStatus::kNoSpace ? 1 : 0;
  if (status == CommandStatus::kNotFound) {
    ++counts["redis.blocked"];
    if (blocked_.size() < kBlockedMax) blocked_.push_back(request.words);
  }
  if (status != CommandStatus::kOk) return;
  counts["redis.type_errors"] += reply.starts_with("-WRONGTYPE") ? 1 : 0;
  if (reply.starts_with('-')) return;
  counts["redis.served_after_waiting"] += request.has_waited ? 1 : 0;
  counts["redis.scripts"] += name == "eval" ? 1 : 0;
  counts["redis.stored_scripts"] += name == "evalsha" ? 1 : 0;
  counts["redis.declared_scripts"] += name == "eval_keys" ? 1 : 0;
  counts["redis.entries_acknowledged"] += name == "xack" && reply == ":1\r\n" ? 1 : 0;
  if (name == "del" && request.words[1] == commands_.key(RedisCommands::kLongList)) {
    counts["redis.long_lists_removed"] += reply == ":1\r\n" ? 1 : 0;
  }
  if (name == "xreadgroup") commands_.note_entries(request.keys()[0], reply);
}

}  // namespace annulus::sim
