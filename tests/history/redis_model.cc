#include "tests/history/redis_model.h"

#include <algorithm>

#include "tests/history/body_reader.h"

namespace annulus::history {
namespace redis {
namespace {

std::string del(Call& call) {
  call.notify("del");
  return integer(call.keys.erase(call[1]));
}

std::string type(Call& call) {
  constexpr const char* kNames[] = {"string", "list", "set", "hash", "zset", "stream"};
  const auto found = call.keys.find(call[1]);
  if (found == call.keys.end()) return "+none\r\n";
  return std::string("+") + kNames[found->second.value.index()] + "\r\n";
}

std::string rename_key(Call& call) {
  auto source = call.keys.extract(call[1]);
  if (source.empty()) return kNoSuchKey;
  call.keys[call[2]] = std::move(source.mapped());
  if (call[1] == call[2]) return kOk;
  call.notify("new", 2);
  call.notify("rename_from");
  call.notify("rename_to", 2);
  return kOk;
}

/// COPY source target REPLACE
std::string copy_key(Call& call) {
  if (call[1] == call[2]) return "-ERR source and destination objects are the same\r\n";
  if (!call.keys.contains(call[1])) return integer(0);
  call.keys[call[2]] = call.keys[call[1]];
  call.notify("new", 2);
  call.notify("copy_to", 2);
  return integer(1);
}

/// The time is always positive.
std::string pexpire(Call& call) {
  if (!call.keys.contains(call[1])) return integer(0);
  call.keys[call[1]].expiry = call.now + static_cast<std::uint64_t>(call.number(2));
  call.notify("expire");
  return integer(1);
}

std::string pttl(Call& call) {
  if (!call.keys.contains(call[1])) return integer(-2);
  const std::uint64_t expiry = call.keys[call[1]].expiry;
  return expiry == 0 ? integer(-1) : integer(expiry - std::min(expiry, call.now));
}

/// There is always one subscriber.
std::string publish(Call& call) {
  call.notify(call[2]);
  return integer(1);
}

/// The model has no log of messages. The simulator's EventChecker judges these replies.
std::string use_hub(Call& call) { return std::string(call.seen); }

constexpr Command kKeyCommands[] = {
    {"del", true, del},
    {"rename", true, rename_key},
    {"copy", true, copy_key},
    {"pexpire", true, pexpire},
    {"type", false, type},
    {"pttl", false, pttl},
    {"publish", true, publish},
    {"pubsub-update", true, use_hub},
    {"pubsub-read", false, use_hub},
};

const Command& find_command(const std::string& name) {
  for (const auto commands : {std::span<const Command>(kKeyCommands), collection_commands(),
                              field_expiry_commands(), stream_commands()}) {
    const auto found = std::ranges::find(commands, std::string_view(name), &Command::name);
    if (found != commands.end()) return *found;
  }
  CHECK(!"a Redis command that the model does not know");
}

bool is_empty_collection(const Entry& entry) {
  return entry.value.index() != 0 &&
         std::visit([](const auto& collection) { return collection.empty(); }, entry.value);
}

/// A blocked command returns its timeout in ms, and XREADGROUP also the arguments for its retry.
std::string blocked_reply(const Words& words) {
  std::string reply;
  if (words[0] != "xreadgroup") {
    append_number(reply, 1'000 * std::stoull(words.back()), 8);
    return reply;
  }
  append_number(reply, std::stoull(*(std::ranges::find(words, "BLOCK") + 1)), 8);
  for (const std::string& word : words) {
    append_number(reply, word.size(), 4);
    reply += word;
  }
  return reply;
}

/// Lua has only one kind of null.
std::string through_lua(std::string reply) {
  for (std::size_t at = 0; (at = reply.find(kNullArray, at)) != std::string::npos;) reply[at] = '$';
  return reply;
}

}  // namespace
}  // namespace redis

bool RedisRequest::is_one(Bytes body) { return body[0] == std::byte{0x80}; }

RedisRequest::RedisRequest(Bytes body) {
  Reader reader(body);
  reader.number(1);
  const std::uint64_t flags = reader.number(1);
  may_block = (flags & 2U) != 0;
  has_waited = (flags & 4U) != 0;
  reader.number(6);
  time = reader.number(8);
  while (!reader.at_end()) words.push_back(reader.text(reader.number(4)));
}

bool RedisRequest::writes() const {
  if (words[0].starts_with("eval") || words[0] == "script") return !words[0].ends_with("_ro");
  return redis::find_command(words[0]).writes;
}

std::vector<std::string> RedisRequest::keys() const {
  std::vector<std::string> keys = words;
  std::erase_if(keys, [](const std::string& word) { return !word.starts_with(kRedisKeyPrefix); });
  return keys;
}

Outcome RedisModel::apply(const RedisRequest& request, std::string_view seen,
                          consensus::Rules rules) {
  redis::Call call{.keys = keys_,
                   .words = request.words,
                   .now = std::max(now_, request.time),
                   .seen = seen,
                   .may_block = request.may_block,
                   .has_waited = request.has_waited,
                   .notes_expiry = request.may_block && rules.returns_elements()};
  std::string reply = execute(call);
  if (call.is_blocked) return {CommandStatus::kNotFound, redis::blocked_reply(call.words)};
  return {CommandStatus::kOk, std::move(reply)};
}

std::string RedisModel::execute(redis::Call& call) {
  if (call[0] == "script") return manage_scripts(call);
  if (call[0].starts_with("eval")) return run_script(call);
  std::set<std::string> present;
  for (const std::string& word : call.words) {
    if (events_ != nullptr && contains(word)) present.insert(word);
  }
  std::string reply = redis::find_command(call[0]).execute(call);
  std::erase_if(keys_, [](const auto& each) { return redis::is_empty_collection(each.second); });
  if (events_ != nullptr) {
    append_events(call.events, std::move(present), std::bind_front(&RedisModel::contains, this),
                  *events_);
  }
  return reply;
}

/// SCRIPT LOAD of kCommandsScript, or SCRIPT FLUSH
std::string RedisModel::manage_scripts(const redis::Call& call) {
  has_commands_script_ = call[1] == "load";
  return has_commands_script_ ? redis::bulk(std::string(kCommandsScriptDigest)) : redis::kOk;
}

std::string RedisModel::run_script(redis::Call& call) {
  if (call[0] == "evalsha" && !has_commands_script_) {
    return "-NOSCRIPT No matching script. Please use EVAL.\r\n";
  }
  has_commands_script_ |= call[0] == "eval" && call[1] == kCommandsScript;
  std::size_t at = 3 + static_cast<std::size_t>(call.number(2));
  if (call[1] == kFillScript) {
    const std::string dashes(static_cast<std::size_t>(call.number(at + 2)), '-');
    redis::List list;
    while (std::ssize(list) < call.number(at + 1)) {
      list.push_back(call[at] + std::to_string(list.size() + 1) + dashes);
    }
    keys_[call[3]] = {std::move(list)};
    return redis::integer(call.number(at + 1));
  }
  redis::Words replies;
  while (at < call.size()) {
    redis::Call nested{.keys = keys_, .words = {}, .now = call.now};
    for (std::int64_t left = call.number(at++); left > 0; --left) {
      nested.words.push_back(call[at++]);
    }
    replies.push_back(redis::through_lua(execute(nested)));
  }
  return redis::array(replies);
}

Outcome RedisModel::apply_native(statemachine::kv::KvOp op, const std::string& key,
                                 const std::string& value, std::int64_t first, std::int64_t last) {
  using statemachine::kv::KvOp;
  if (op == KvOp::kPut) {
    keys_[key] = {value};
    return {};
  }
  const auto found = keys_.find(key);
  if (found == keys_.end()) return {CommandStatus::kNotFound, ""};
  switch (op) {
    case KvOp::kRead: {
      const auto* const text = std::get_if<std::string>(&found->second.value);
      if (text == nullptr) return {CommandStatus::kWrongType, ""};
      return {CommandStatus::kOk, *text};
    }
    case KvOp::kRemove:
      keys_.erase(found);
      return {};
    case KvOp::kExpire:
      found->second.expiry =
          std::max(now_, static_cast<std::uint64_t>(first)) + static_cast<std::uint64_t>(last);
      return {};
    default:
      CHECK(!"a kv command that the model does not know for the keys of Redis");
  }
}

void RedisModel::set_time(std::uint64_t now) {
  now_ = now;
  for (auto at = keys_.begin(); at != keys_.end();) {
    auto& [key, entry] = *at;
    bool has_lost_fields = false;
    for (auto field = entry.field_expiry.begin(); field != entry.field_expiry.end();) {
      const bool is_due = field->second <= now;
      if (is_due) std::get<redis::Hash>(entry.value).erase(field->first);
      has_lost_fields |= is_due;
      field = is_due ? entry.field_expiry.erase(field) : std::next(field);
    }
    const bool is_emptied = redis::is_empty_collection(entry);
    const bool is_gone = (entry.expiry != 0 && entry.expiry <= now) || is_emptied;
    if (events_ != nullptr && (is_gone || has_lost_fields)) {
      events_->push_back({key, is_emptied ? "emptied" : is_gone ? "expired" : "hexpired"});
    }
    at = is_gone ? keys_.erase(at) : std::next(at);
  }
}

bool RedisModel::has_expiry(const std::string& key) const {
  const auto found = keys_.find(key);
  return found != keys_.end() && found->second.expiry != 0;
}

}  // namespace annulus::history
