#include "tests/sim/workloads/redis_commands.h"

#include <algorithm>
#include <sstream>

#include "dataplane/hash.h"
#include "tests/history/model.h"

namespace annulus::sim {
namespace {

constexpr const char* kKindNames[] = {"list", "set", "hash", "zset", "stream", "bag", "long"};
/// The key classes of a kind's keys. Two keys share a class, a third is in the next class, and the
/// last is in another partition.
constexpr std::uint64_t kRedisKeyClasses[] = {0xe1, 0xe1, 0xe0, 0x7f};
constexpr std::size_t kKeysInLastPartition = 3;
constexpr std::uint64_t kSharedElements = 120;
constexpr std::size_t kKnownEntriesMax = 20;

/// RedisCommands::fill_in() replaces the words that begin with '%'.
constexpr const char* kUnmodelledCommands[] = {
    "linsert %list before %shared %own",
    "lmpop 2 %list %list right count %count",
    "rpoplpush %list %list",
    "put-back %list 0 left %own %shared",
    "put-back %zset 70000000000000000 scored %count %shared",
    "lpos %list %shared count 0",
    "sort %list alpha store %list",
    "sort %set by nosort store %list",
    "sort %zset alpha desc limit 0 %count",
    "spop %set %count",
    "srandmember %set %count",
    "sinterstore %set %set %set",
    "sdiffstore %set %set %set",
    "sscan %set 0 count %count",
    "hsetnx %hash %shared %own",
    "hincrbyfloat %hash real 0.1",
    "hrandfield %hash %count withvalues",
    "hscan %hash 0 count %count",
    "zunionstore %zset 2 %zset %set",
    "zinterstore %zset 2 %zset %zset aggregate max",
    "zdiffstore %zset 2 %zset %zset",
    "zmpop 2 %zset %zset max count %count",
    "zremrangebyscore %zset 0 %count",
    "zrandmember %zset %count",
    "geoadd %zset %count %count %shared",
    "xadd %stream maxlen ~ %count * field %own",
    "xautoclaim %stream jobs %shared 0 0 count %count",
    "xreadgroup group jobs %shared streams %stream %stream > >",
    "xgroup setid %stream jobs 0",
    "xgroup delconsumer %stream jobs consumer0",
    "xinfo stream %stream full",
    "set %any %own px %count",
    "append %any %own",
    "setbit %any %count 1",
    "pfadd %any %own",
    "bitop or %any %any %any",
    "mset %any %own %any %own",
    "getex %any persist",
    "move %any 1",
    "move %any 0",
    "copy %any %any db 1 replace",
    "renamenx %any %any",
    "unlink %any %any",
    "persist %any",
    "dump %any",
    "memory usage %any",
    "object encoding %any",
    "scan 0 count %count",
    "keys redis:*",
    "randomkey",
    "dbsize",
    "publish news %own",
};

std::string name_in_class(const std::string& prefix, std::uint64_t key_class) {
  for (std::uint32_t suffix = 0;; ++suffix) {
    std::string name = prefix + std::to_string(suffix);
    if (dataplane::hash_bytes(history::as_bytes(name)) >> 56U == key_class) return name;
  }
}

}  // namespace

RedisCommands::RedisCommands(Rng rng, char letter, std::uint32_t bytes_max)
    : rng_(rng), bytes_max_(bytes_max) {
  for (const char* kind : kKindNames) {
    std::vector<std::string>& names = keys_.emplace_back();
    for (const std::uint64_t key_class : kRedisKeyClasses) {
      const std::string prefix = std::string(history::kRedisKeyPrefix) + letter + ":" + kind +
                                 std::to_string(names.size()) + ":";
      names.push_back(name_in_class(prefix, key_class));
    }
  }
}

std::string RedisCommands::key(Kind kind) {
  if (kind == kLongList) return keys_[kind][0];
  if (kind != kBag && rng_.chance(20'000)) kind = any_type();
  const std::vector<std::string>& names = keys_[kind];
  return names[rng_.below(scope_.is_in_one_partition ? kKeysInLastPartition : names.size())];
}

/// No other element is like it. A rare one is too long for a leaf of a tree.
std::string RedisCommands::own_element() {
  std::string text = scope_.writer + std::to_string(++elements_);
  const bool is_long = !scope_.is_nested && rng_.chance(10'000);
  const std::uint64_t bytes = is_long ? rng_.below(bytes_max_ * 3 / 4) : rng_.below(150);
  text.resize(std::max<std::size_t>(text.size(), bytes), '-');
  return text;
}

/// All clients can name it, and so remove or change it.
std::string RedisCommands::shared_element() {
  const std::uint64_t which = rng_.below(1 + rng_.below(kSharedElements));
  return "shared" + std::to_string(which) + std::string(which * 37 % 150, '+');
}

template <typename Draw>
Words RedisCommands::with_some(Words words, const Draw& draw) {
  const bool is_bulk = !scope_.is_nested && rng_.chance(250'000);
  std::size_t bytes = 0;
  for (std::uint64_t left = 1 + rng_.below(is_bulk ? 60 : 2); left > 0; --left) {
    const Words more = draw();
    const bool is_first = bytes == 0;
    for (const std::string& word : more) bytes += 4 + word.size();
    if (bytes > bytes_max_ && !is_first) break;
    words.insert(words.end(), more.begin(), more.end());
  }
  return words;
}

Words RedisCommands::draw() {
  const std::uint64_t choice = rng_.below(100);
  if (choice < 22) return draw_list();
  if (choice < 36) return draw_set();
  if (choice < 41 && !scope_.is_nested) return draw_bag();
  if (choice < 54) return draw_hash();
  if (choice < 70) return draw_sorted_set();
  if (choice < 94) return draw_stream();
  return draw_for_any_type();
}

Words RedisCommands::draw_blocking() {
  const std::string timeout = number(0, 5);
  const std::uint64_t choice = rng_.below(100);
  if (choice < 15) return {"blpop", key(kList), timeout};
  if (choice < 30) return {"blpop", key(kList), key(kList), timeout};
  if (choice < 50) return {"blmove", key(kList), key(kList), list_end(), list_end(), timeout};
  if (choice < 70) return {"bzpopmin", key(kSortedSet), timeout};
  return draw_group_read(true);
}

Words RedisCommands::draw_unmodelled() {
  if (rng_.chance(8'000)) return {"swapdb", "0", "1"};
  if (rng_.chance(2'000)) return {"flushdb"};
  std::istringstream text(pick(rng_, kUnmodelledCommands));
  Words words;
  for (std::string word; text >> word;) words.push_back(fill_in(word));
  return words;
}

std::string RedisCommands::fill_in(const std::string& word) {
  if (word == "%own") return own_element();
  if (word == "%shared") return shared_element();
  if (word == "%count") return number(1, 30);
  if (word == "%any") return key_of_any_type();
  for (std::uint8_t kind = 0; kind < kKinds; ++kind) {
    if (word == std::string("%") + kKindNames[kind]) return key(Kind{kind});
  }
  return word;
}

Words RedisCommands::draw_list() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kList);
  if (choice < 35) {
    return with_some({rng_.coin() ? "lpush" : "rpush", name}, [this] { return Words{element()}; });
  }
  if (choice < 50) return {rng_.coin() ? "lpop" : "rpop", name, number(1, rng_.coin() ? 2 : 20)};
  if (choice < 65) return {"lmove", name, key(kList), list_end(), list_end()};
  if (choice < 69) return {"ltrim", name, number(0, 20), number(-20, rng_.coin() ? -1 : 40)};
  if (choice < 75) return {"lset", name, number(-30, 30), own_element()};
  if (choice < 80) return {"lrem", name, "0", shared_element()};
  if (choice < 85) return {"llen", name};
  if (choice < 90 && !scope_.is_nested) return {"lrange", name, "0", "-1"};
  const std::int64_t first = rng_.between(-40, 40);
  return {"lrange", name, std::to_string(first), number(first, first < -9 ? first + 8 : 9)};
}

Words RedisCommands::draw_set() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kSet);
  if (choice < 35) return with_some({"sadd", name}, [this] { return Words{element()}; });
  if (choice < 50) return with_some({"srem", name}, [this] { return Words{shared_element()}; });
  if (choice < 70) return {"smove", name, key(kSet), shared_element()};
  if (choice < 75) return {"sunionstore", name, key(kSet), key(kSet)};
  if (choice < 85 && !scope_.is_nested) return {"smembers", name};
  if (choice < 93) return {"sismember", name, shared_element()};
  return {"scard", name};
}

Words RedisCommands::draw_bag() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kBag);
  if (choice < 20) return with_some({"sadd", name}, [this] { return Words{own_element()}; });
  return {choice < 90 ? "spop" : "scard", name};
}

Words RedisCommands::draw_hash() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kHash);
  if (choice < 40) {
    return with_some({"hset", name}, [this] { return Words{shared_element(), own_element()}; });
  }
  if (choice < 60) return with_some({"hdel", name}, [this] { return Words{shared_element()}; });
  if (choice < 70) return {"hincrby", name, "counter", number(-5, 9)};
  if (choice < 80 && !scope_.is_nested) return {"hgetall", name};
  if (choice < 95) return {"hget", name, shared_element()};
  return {"hlen", name};
}

Words RedisCommands::draw_field_expiry() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kHash);
  if (choice < 10) return {"hpersist", name, "FIELDS", "1", shared_element()};
  if (choice < 25) return {"hpttl", name, "FIELDS", "1", shared_element()};
  if (choice < 40) return {"hget", name, shared_element()};
  const bool sets = choice < 75;
  const Words fields = with_some({}, [this, sets] {
    return sets ? Words{shared_element(), own_element()} : Words{shared_element()};
  });
  Words words = sets ? Words{"hsetex", name, "PX"} : Words{"hpexpire", name};
  words.insert(words.end(),
               {number(1, 40), "FIELDS", std::to_string(fields.size() / (sets ? 2 : 1))});
  words.insert(words.end(), fields.begin(), fields.end());
  return words;
}

Words RedisCommands::draw_sorted_set() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kSortedSet);
  if (choice < 35) {
    return with_some({"zadd", name}, [this] { return Words{number(-30, 30), element()}; });
  }
  if (choice < 43) return {"zincrby", name, number(-20, 20), shared_element()};
  if (choice < 53) return with_some({"zrem", name}, [this] { return Words{shared_element()}; });
  if (choice < 58) return {"zremrangebyrank", name, number(0, 30), number(-10, 40)};
  if (choice < 62) return {"zrangestore", name, key(kSortedSet), number(0, 5), number(-5, -1)};
  if (choice < 72) return {"zpopmin", name, number(1, 8)};
  if (choice < 80) return {"zrank", name, shared_element()};
  if (choice < 84) return {"zcard", name};
  if (choice < 92)
    return {"zrange", name, number(0, 9), scope_.is_nested ? "9" : "-1", "WITHSCORES"};
  const std::int64_t lowest = rng_.between(-30, 30);
  return {"zrangebyscore", name, std::to_string(lowest), number(lowest, lowest + 5), "WITHSCORES"};
}

Words RedisCommands::draw_group_read(bool blocks) {
  Words words{"xreadgroup", "GROUP", group(), consumer(), "COUNT", number(1, 6)};
  if (blocks) words.insert(words.end(), {"BLOCK", number(0, 5'000)});
  words.insert(words.end(),
               {"STREAMS", key(kStream), blocks || rng_.chance(750'000) ? ">" : "0-0"});
  return words;
}

Words RedisCommands::draw_stream() {
  const std::uint64_t choice = rng_.below(100);
  const std::string name = key(kStream);
  if (choice < 35) {
    return with_some({"xadd", name, "*"}, [this] { return Words{"field", own_element()}; });
  }
  if (choice < 44) return {"xgroup", "create", name, group(), "0", "MKSTREAM"};
  if (choice < 45) return {"xgroup", "destroy", name, group()};
  if (choice < 60) return draw_group_read(false);
  if (choice < 64) return {"xtrim", name, "MAXLEN", number(0, 15)};
  if (choice < 70) return {"xpending", name, group()};
  if (choice < 73) return {"xlen", name};
  KnownEntry entry{name, "0-1"};
  if (!entries_.empty()) entry = entries_[rng_.below(entries_.size())];
  if (scope_.is_in_one_partition) entry.key = name;
  if (choice < 85) return {"xack", entry.key, group(), entry.id};
  if (choice < 90) return {"xclaim", entry.key, group(), consumer(), "0", entry.id};
  if (choice < 94) return {"xdel", entry.key, entry.id};
  return {"xrange", entry.key, rng_.coin() ? entry.id : "0-0", "+", "COUNT", number(1, 6)};
}

Words RedisCommands::draw_for_any_type() {
  const std::uint64_t choice = rng_.below(100);
  const Kind kind = any_type();
  if (choice < 30) return {"rename", key(kind), key(kind)};
  if (choice < 45) return {"copy", key(kind), key(kind), "REPLACE"};
  if (choice < 55) return {"del", key(kind)};
  if (choice < 65) return {"pexpire", key(kind), number(1, 60)};
  return {choice < 85 ? "pttl" : "type", key(kind)};
}

void RedisCommands::note_entries(const std::string& key, const std::string& reply) {
  for (std::size_t at = 0, end = 0; (end = reply.find("\r\n", at)) != std::string::npos;
       at = end + 2) {
    const std::string line = reply.substr(at, end - at);
    const bool is_id = std::ranges::count(line, '-') == 1 && line[0] != '-' &&
                       line.find_first_not_of("0123456789-") == std::string::npos;
    if (is_id) entries_.push_back({key, line});
    if (entries_.size() > kKnownEntriesMax) entries_.pop_front();
  }
}

}  // namespace annulus::sim
