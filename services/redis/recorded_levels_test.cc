// Stored data consists of commands, so each released feature level must give the same results for
// ever. The digests here are those of release 0.8. They come from compiling this file against that
// release, so a change of the workload needs that again, and a change of the product never does.
#include <gtest/gtest.h>

#include <array>
#include <random>
#include <set>
#include <sstream>
#include <utility>

#include "services/kv/eviction/victims.h"
#include "services/kv/kv_command_stream.h"
#include "services/kv_service/kv_service.h"
#include "services/redis/body.h"
#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_protocol.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// For the levels from 1 on.
constexpr std::array<std::uint64_t, 7> kRecordedDigests = {
    0x0fc05f6a518ec469, 0x36e1212f9b2ec510, 0xbf8c2790f6f30f71, 0x9d56878eb22ff7eb,
    0x2d0bfc5e075808e5, 0xcb73703aeb6c8275, 0x07ba13493eae678b};
constexpr std::uint64_t kRecordedDigestOfUpgrades = 0x5756850b6a847ce0;

/// Commands end with a semicolon. Each # becomes a digit, each ? the letter of a type's keys, and
/// each @ a value of any length.
constexpr const char* kRecordedCommands = R"(
  SET s# @; SET s# ## PX ###; SET s# @ NX GET; SET s# # IFEQ #; SET e### @ PX 1###; GET ?#;
  MSET s# @ s# #; MSETEX 2 s# # s# @ PX 1##; MGET s# ?#; APPEND s# @; SETRANGE s# ### @;
  INCRBY s# ##; INCRBYFLOAT s# #.#; GETEX s# PX 1###; GETDEL s#; DELIFEQ s# #; SETBIT s# ### 1;
  BITCOUNT s#; BITOP XOR s# s# s#; BITFIELD s# INCRBY u8 ## ##; PFADD p# ## ### @;
  PFMERGE p# p#; PFCOUNT p# p#;
  HSET h# f## @ f## #; HSET h# f### # f### # f### #; HSETNX h# f## #; HDEL h# f## f##;
  HINCRBY h# f## ##; HINCRBYFLOAT h# f## #.#; HGETALL h#; HRANDFIELD h# 3; HSCAN h# 0;
  HPEXPIRE h# 1### FIELDS 2 f## f##; HPTTL h# FIELDS 1 f##; HPERSIST h# FIELDS 1 f##;
  RPUSH l# @ ## ##; LPUSH l# ## @ ##; LPOP l#; RPOP l# 2; LMOVE l# l# LEFT RIGHT; LREM l# 0 ##;
  LINSERT l# BEFORE ## @; LSET l# # @; LTRIM l# 1 -2; LRANGE l# 0 ##; BLPOP l# 0;
  SORT l# ALPHA LIMIT 0 1# STORE l#;
  SADD t# ## ## m##; SADD t# ### @; SREM t# ##; SPOP t#; SMOVE t# t# ##; SMEMBERS t#;
  SUNIONSTORE t# t# t#; SINTERCARD 2 t# t#; SDIFF t# t#; SRANDMEMBER t# -3;
  ZADD z# ## m## #.# m###; ZADD z# GT # @; ZINCRBY z# # m##; ZREM z# m##; ZPOPMIN z#;
  ZRANGE z# 0 -1 WITHSCORES; ZRANK z# m## WITHSCORE; ZUNIONSTORE z# 2 z# t#;
  ZREMRANGEBYSCORE z# # #; GEOADD g# ##.## #.## m#; GEOSEARCH g# FROMLONLAT ## # BYRADIUS 1### km;
  XADD x# * f @; XADD x# * f # g #; XADD x# MAXLEN 1# * f #; XGROUP CREATE x# g 0 MKSTREAM;
  XREADGROUP GROUP g c# COUNT 1 STREAMS x# >; XAUTOCLAIM x# g c# ## 0; XTRIM x# MAXLEN #;
  XINFO GROUPS x#; XPENDING x# g; XRANGE x# - +;
  PEXPIRE ?# 1###; PERSIST ?#; PTTL ?#; TYPE ?#; UNLINK ?#; RENAME ?# ?#; COPY ?# ?# REPLACE;
  MOVE ?# 1; DUMP ?#; DBSIZE; RANDOMKEY; SCAN 0; KEYS h*; PUBLISH c# @; SPUBLISH c# #;)";

constexpr auto kRecordedScripts = std::to_array<const char*>({
    "redis.call('SET', KEYS[1], ARGV[1]) return redis.call('APPEND', KEYS[1], 'x')",
    "redis.call('APPEND', KEYS[1], 'before an error') error('failed')",
    "redis.call('SET', KEYS[1], 'text') return redis.call('LPUSH', KEYS[1], 1)",
    "redis.call('DEL', KEYS[1]) while true do redis.call('INCR', KEYS[1]) end",
    "redis.call('SET', KEYS[1], 'spins') while true do pcall(math.floor, 1) end",
    "redis.call('SET', KEYS[1], 'grows') local s = 'x' while true do s = s .. s end",
    "for i = 1, 300 do local s = string.rep('x', 8000) .. i end return 'collected'",
    "local t, order = {}, {} for i = 1, 30 do t[string.rep('k', 9 * i) .. ARGV[1] .. i] = i end "
    "for _, i in pairs(t) do order[#order + 1] = i end "
    "return redis.call('SET', KEYS[1], table.concat(order, ' '))",
    "return cjson.encode({a = 1, [ARGV[1]] = {2, 3.5}, c = cmsgpack.pack({x = 1, y = 2})})",
    "return {math.random(1000), tostring(2 ^ 0.3), redis.sha1hex(ARGV[1]), redis.call('TIME')}",
    "return {redis.REDIS_VERSION, pcall(function() return type(server) end), "
    "(pcall(function() return type(os) end))}",
    "return {redis.pcall('HPEXPIRE', 'h1', 500, 'FIELDS', 1, 'f11'), redis.pcall('WAIT', 0, 0), "
    "redis.pcall('WAITAOF', 0, 0, 0), redis.pcall('XREAD', 'BLOCK', 1, 'STREAMS', 'x1', '$')}",
    "redis.call('PUBLISH', 'c1', ARGV[1]) return redis.pcall('RENAME', 'l1', 'l2')",
    "#!lua flags=no-writes\nreturn redis.pcall('SET', KEYS[1], 1)",
    "return +",
});

/// The test finds how often a script can repeat each of these, which shows its price.
constexpr auto kPricedStatements = std::to_array<const char*>({
    "local t = {i, tostring(i)}",
    "string.find(string.rep('ab', 50), 'b+c')",
    "table.sort({5, 3, i, 1, 4})",
    "cjson.decode(cjson.encode({i, 'text'}))",
    "redis.call('SET', 'short', i)",
    "redis.call('PEXPIRE', 'long', 100000 + i)",
    "redis.call('SETBIT', 'long', i, 1)",
    "redis.call('HSET', 'fields', i % 50, i)",
    "redis.call('LPUSH', 'queue', i) redis.call('RPOP', 'queue')",
    "redis.call('ZADD', 'ranks', i, i % 700)",
    "redis.call('SCAN', 0)",
});

/// Folds every reply, and the state after every command, into one number. It sends the same at
/// every level, because a refusal is a result too.
class RecordedWorkload {
 public:
  std::uint64_t digest() const { return digest_; }

  void run_at(std::uint16_t level) {
    harness_.set_feature_level(level);
    service_.count_by({level});
    run({"SCRIPT", "BUDGET", "INSTRUCTIONS", "30000", "MEMORY", "1048576"});
    tick(1'000);
    run_mixed_commands(300);  // They meet the keys that the previous level has left.
    run_native_commands();
    run_evictions();
    run_large_values();
    find_prices();
    run_mixed_commands(4'000);
    EXPECT_TRUE(hashes_agree(service_));
  }

 private:
  static constexpr std::uint64_t kLimitBytes = 2U << 20U;

  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }

  Answer run_body(const std::string& body) {
    Answer answer = harness_.run(service_, body);
    service_.hashes(hashes_);
    digest_ += static_cast<std::uint64_t>(answer.status) + (service_.used_bytes() << 8U);
    digest_ = dataplane::hash_bytes(bytes(answer.bytes), digest_);
    digest_ = dataplane::hash_bytes(std::as_bytes(std::span{hashes_}), digest_);
    return answer;
  }
  Answer run(const std::vector<std::string>& words) {
    const std::vector<std::string_view> arguments(words.begin(), words.end());
    std::string body(body_bytes(arguments), '\0');
    head_.seed = head_.seed + 1;
    encode(head_, arguments, std::as_writable_bytes(std::span{body}));
    return run_body(body);
  }

  std::vector<std::string> expand(const std::string& pattern) {
    std::istringstream stream(pattern);
    std::vector<std::string> words;
    for (std::string word; stream >> word;) {
      for (char& letter : word) {
        if (letter == '#') letter = static_cast<char>('0' + below(10));
        if (letter == '?') letter = "shltzx"[below(6)];
      }
      if (word == "@") {
        const std::uint64_t length = below(below(20) == 0 ? 3'000 : 40);
        word.assign(length, static_cast<char>('a' + below(26)));
      }
      words.push_back(word);
    }
    return words;
  }

  void tick(std::uint64_t step_ms, std::uint8_t flags = 0) {
    const auto time = static_cast<std::int64_t>(head_.time + step_ms);
    const Answer answer = run_body(body_of({.op = KvOp::kTime, .flags = flags, .first = time}));
    if (answer.status != CommandStatus::kOk) return;
    head_.time = static_cast<std::uint64_t>(decode_integer(bytes(answer.bytes))) & ~kMoreExpired;
  }

  void run_native_commands() {
    CommandStream stream(random_(), KvOp::kSetOffset);
    for (int i = 0; i < 1'000; ++i) {
      const std::string body = stream.next();
      stream.on_answer(body, run_body(body));
    }
    run_body(put_body("above a mebibyte", std::string((1U << 20U) + 1, 'v')));
    run_body(body_of({.op = KvOp::kClear}));
    tick(1);
  }

  /// Several rules concern only collections of many pages, and strings of many pieces.
  void run_large_values() {
    std::vector<std::string> list{"RPUSH", "queue"};
    std::vector<std::string> ranks{"ZADD", "ranks"};
    for (int i = 0; i < 2'000; ++i) {
      list.push_back(std::string(40, 'e') + std::to_string(i));
      ranks.insert(ranks.end(), {std::to_string(below(500)), std::to_string(i)});
    }
    run(list);
    run(ranks);
    run({"SET", "long", std::string(300'000, 'l')});
    for (const char* pattern : {"RENAME queue moved", "MOVE moved 1", "COPY ranks copy DB 1"}) {
      run(expand(pattern));
    }
    run(list);
  }

  void find_prices() {
    for (const std::string statement : kPricedStatements) {
      const std::string script = "for i = 1, tonumber(ARGV[1]) do " + statement + " end return 1";
      int affordable = 0;
      for (int step = 512; step != 0; step /= 2) {
        const Answer answer = run({"EVAL", script, "0", std::to_string(affordable + step)});
        if (answer.bytes == ":1\r\n") affordable += step;
      }
    }
  }

  void run_script() {
    std::vector<std::string> words = expand("EVAL script 1 s# ###");
    words[1] = kRecordedScripts[below(kRecordedScripts.size())];
    const std::uint64_t kind = below(8);
    if (kind == 0) words[0] = "EVAL_RO";
    if (kind == 1) {
      const std::string loaded = run({"SCRIPT", "LOAD", words[1]}).bytes;
      words[0] = "EVALSHA";
      words[1] = loaded.starts_with("$40") ? loaded.substr(5, 40) : "";
    }
    if (kind == 2) {
      run({"FUNCTION", "LOAD", "REPLACE",
           "#!lua name=recorded\nredis.register_function('f', function(KEYS, ARGV) " + words[1] +
               " end)"});
      words[0] = "FCALL";
      words[1] = "f";
    }
    // Such a script has the default budgets, which take too long to exhaust.
    if (kind == 3 && words[1].find("while true") == std::string::npos) words[0] = "EVAL_KEYS";
    run(words);
  }

  /// Does what a proxy with subscribers does.
  void read_messages() {
    const HubRequest request{.action = HubAction::kJoin, .log_bytes_max = 1U << 15U, .member = 1};
    const std::string head(wire_text(request));
    const auto subscription = [](ChannelKind kind, const char* name) {
      return std::string(wire_text(HubSubscription{kind, 1})) + name;
    };
    run({std::string(kHubUpdateCommand), head, subscription(ChannelKind::kChannel, "c1"),
         subscription(ChannelKind::kShardChannel, "c2"),
         subscription(ChannelKind::kPattern, "*[3-5]")});
    run({std::string(kHubReadCommand), head});
  }

  void run_mixed_commands(std::size_t count) {
    std::vector<std::string> patterns;
    std::istringstream stream(kRecordedCommands);
    for (std::string pattern; std::getline(stream, pattern, ';');) patterns.push_back(pattern);
    constexpr auto kFlushes = std::to_array({"FLUSHDB", "SWAPDB 0 1", "FLUSHALL"});
    constexpr auto kTickFlags = std::to_array<std::uint8_t>({0, 0, kNoSweep, kSearch});
    for (std::size_t i = 1; i <= count; ++i) {
      head_ = {.flags = static_cast<std::uint8_t>(below(4) == 0 ? kResp3 : 0),
               .database = static_cast<std::uint8_t>(below(10) == 0 ? 1 : 0),
               .seed = head_.seed,
               .time = head_.time};
      if (below(10) == 0) {
        set_events(head_, effective_events(*parse_events("KA")));
        if (below(10) == 0) run({std::string(kExpireKeysCommand)});
      }
      if (below(25) == 0) run_script();
      run(expand(patterns[below(patterns.size())]));
      head_ = {.seed = head_.seed, .time = head_.time};
      if (i % 20 == 0) {
        const std::uint8_t flags = kTickFlags[below(kTickFlags.size())];
        tick(below(100), flags);
      }
      if (i % 200 == 1) read_messages();
      if (i % 1'100 == 0) run(expand(kFlushes[i / 1'100 - 1]));
    }
  }

  /// Evicts the keys as a proxy does. A survey would not do, because it samples at random.
  void evict(const std::vector<std::string>& keys) {
    const KvTable& table = std::as_const(service_).table();
    std::string victims;
    for (const std::string& key : keys) {
      const std::uint64_t hash = table.place_hash(bytes(key));
      if (const KvEntry* const entry = table.find(table.locate(hash), bytes(key))) {
        victims += wire_text(victim_of(class_of(hash), *entry, tag_of(hash)));
      }
    }
    run_body(body_of({.op = KvOp::kEvict, .value = bytes(victims)}));
  }

  /// Under each policy, writes go on far beyond the limit.
  void run_evictions() {
    for (const EvictionPolicy policy :
         {EvictionPolicy::kNone, EvictionPolicy::kVolatileLru, EvictionPolicy::kAllKeysRandom,
          EvictionPolicy::kAllKeysLfu}) {
      set_policy(policy);
      std::vector<std::string> keys;
      for (int i = 0; i < 140; ++i) {
        const std::string& key = keys.emplace_back("cached" + std::to_string(below(1'000)));
        const std::string value(below(80'000), 'c');
        i % 4 == 0 ? run_body(put_body(key, value)) : run({"SET", key, value, "EX", "100"});
        if (i % 10 == 0) run(expand("RPUSH l# @ @"));
        if (i % 10 == 5) run(expand("LMOVE l# l# LEFT RIGHT"));
        if (i % 50 == 0) run({"EVAL", kRecordedScripts[0], "1", key, value});
      }
      keys.resize(40);
      evict(keys);
      tick(10);
      run_body(body_of({.op = KvOp::kClear}));
    }
    set_policy(EvictionPolicy::kNone);
  }
  void set_policy(EvictionPolicy policy) {
    rule_ = rule_.changed_to(policy, false);
    run_body(body_of({.op = KvOp::kSetEviction, .first = rule_.bits}));
  }

  KvService service_{{.limit_bytes = kLimitBytes}};
  ServiceHarness harness_{1U << 20U};
  std::mt19937_64 random_{1};
  BodyHead head_;
  EvictionRule rule_;
  std::vector<ContentHash> hashes_{kKeyClasses};
  std::uint64_t digest_ = 0;
};

TEST(RecordedLevelsTest, EachLevelGivesTheResultsOfItsRelease) {
  for (std::uint16_t level = 1; level <= kRecordedDigests.size(); ++level) {
    RecordedWorkload workload;
    workload.run_at(level);
    EXPECT_EQ(workload.digest(), kRecordedDigests[level - 1]) << "at level " << level;
  }
}

TEST(RecordedLevelsTest, AStateThatPassesThroughAllLevelsEndsAsInTheRelease) {
  RecordedWorkload workload;
  for (std::uint16_t level = 1; level <= kRecordedDigests.size(); ++level) workload.run_at(level);
  EXPECT_EQ(workload.digest(), kRecordedDigestOfUpgrades);
}

TEST(RecordedLevelsTest, TheWorkloadTellsAllLevelsApart) {
  EXPECT_EQ(std::set(kRecordedDigests.begin(), kRecordedDigests.end()).size(),
            kRecordedDigests.size());
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
