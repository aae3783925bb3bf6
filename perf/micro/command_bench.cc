// Redis commands of every family on the key-value service alone, each on a small and a large key.
// A command should take about 0.3 us, and 10 to 200 ns for each element or KiB that it covers. The
// time includes the journal of a command that spans key classes, but no network and no ordering.
#include <benchmark/benchmark.h>

#include <array>
#include <ranges>
#include <string>
#include <vector>

#include "services/kv_service/kv_service.h"
#include "services/redis/body.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Each word that names a type is a key of that type, and one with a 2 shares half its elements. A
/// # is half the number of elements, and ^ is what DUMP gives for the key that follows. What stands
/// before a semicolon is not timed.
// clang-format off
constexpr auto kTimedCommands = std::to_array<std::string_view>({
    "GET string", "GETRANGE string # -1", "SETRANGE string # patch", "APPEND string2 line",
    "SETBIT string # 1", "BITFIELD string INCRBY u8 # 1", "BITCOUNT string", "BITPOS string 1 #",
    "BITOP XOR to string string2", "PEXPIRE string 99999999", "INCRBYFLOAT number 1.5",
    "PFADD hll item:#", "PFCOUNT hll", "PFCOUNT hll hll2", "PFMERGE hll2 hll",
    "LRANGE list 0 -1", "LINDEX list #", "LPOS list item:#", "LREM list 0 absent",
    "COPY list to REPLACE;LTRIM to 0 #", "COPY list to REPLACE;LPOP to #",
    "SORT list ALPHA STORE to",
    "SMEMBERS set", "SINTERCARD 2 set set2", "SDIFF set set2", "SUNIONSTORE to set set2",
    "SSCAN set 0 COUNT #", "COPY set to REPLACE;SPOP to #",
    "HGETALL hash", "HMGET hash item:1 item:#", "HRANDFIELD hash 10", "HSCAN hash 0 COUNT #",
    "ZRANGE zset 0 -1 WITHSCORES", "ZCOUNT zset 1 #", "ZMSCORE zset item:1 item:#",
    "ZRANDMEMBER zset 10", "ZSCAN zset 0 COUNT #", "ZUNIONSTORE to 2 zset zset2",
    "ZINTERSTORE to 2 zset zset2", "ZDIFFSTORE to 2 zset zset2", "ZRANGESTORE to zset 0 -1",
    "COPY zset to REPLACE;ZREMRANGEBYRANK to 10 #", "COPY zset to REPLACE;ZREMRANGEBYRANK to 10 -1",
    "COPY zset to REPLACE;ZPOPMIN to #",
    "GEODIST geo item:1 item:#", "GEOPOS geo item:#",
    "GEOSEARCH geo FROMMEMBER item:1 BYRADIUS 5 km",
    "XREVRANGE stream + - COUNT 100", "XINFO STREAM stream", "XPENDING stream group",
    "XPENDING stream group - + 100", "COPY stream to REPLACE;XTRIM to MAXLEN 10",
    "COPY string to REPLACE", "COPY list to REPLACE", "COPY hash to REPLACE",
    "COPY string to REPLACE;RENAME to away", "COPY hash to REPLACE;RENAME to away",
    "DUMP string", "DUMP list", "DUMP hash", "DUMP zset", "DUMP stream",
    "RESTORE to 0 ^string REPLACE", "RESTORE to 0 ^list REPLACE", "RESTORE to 0 ^hash REPLACE",
    "RESTORE to 0 ^zset REPLACE", "RESTORE to 0 ^stream REPLACE",
    "MEMORY USAGE hash", "RANDOMKEY", "KEYS z*",
});
// clang-format on

class FilledStore {
 public:
  using Words = std::vector<std::string>;

  explicit FilledStore(std::int64_t elements) : elements_(elements) {
    replies_.set_versions(consensus::kNewestLevel, replies_.version());
    fill("", 0);
    fill("2", elements / 2);
  }

  std::string body_of(std::string_view command) {
    Words words;
    for (const auto part : std::views::split(command, ' ')) {
      std::string& word = words.emplace_back(std::string_view(part));
      if (word.ends_with('#')) word.replace(word.size() - 1, 1, std::to_string(elements_ / 2));
      if (!word.starts_with('^')) continue;
      const std::string_view reply = run(encoded({"DUMP", word.substr(1)}));
      const std::size_t first = reply.find('\n') + 1;
      word = reply.substr(first, reply.size() - first - 2);
    }
    return encoded(words);
  }

  /// The reply is valid until the next call.
  std::string_view run(const std::string& body) {
    const Command command{&header_, as_bytes(body)};
    replies_.clear();
    service_.execute({&command, 1}, replies_);
    const std::string_view reply = as_text(replies_.bytes(entry_[0]));
    CHECK(entry_[0].status == CommandStatus::kOk && !reply.starts_with('-'));
    return reply;
  }

 private:
  static constexpr std::uint32_t kReplyBytesMax = 32U << 20U;
  static constexpr std::size_t kStringBytesPerElement = 80;

  static std::string encoded(const Words& words) {
    const std::vector<std::string_view> arguments(words.begin(), words.end());
    std::string body(body_bytes(arguments), '\0');
    encode(BodyHead{.time = 1}, arguments, std::as_writable_bytes(std::span{body}));
    return body;
  }

  void fill(const std::string& suffix, std::int64_t first) {
    const std::string text(static_cast<std::size_t>(elements_) * kStringBytesPerElement, '\0');
    run(encoded({"SET", "string" + suffix, text}));
    for (std::int64_t i = first; i < first + elements_; ++i) {
      const std::string item = "item:" + std::to_string(i);
      const std::string scattered = std::to_string(i * 7'919 % 1'000'003);
      run(encoded({"PFADD", "hll" + suffix, item}));
      run(encoded({"RPUSH", "list" + suffix, item}));
      run(encoded({"SADD", "set" + suffix, item}));
      run(encoded({"HSET", "hash" + suffix, item, scattered}));
      run(encoded({"ZADD", "zset" + suffix, scattered, item}));
      run(encoded({"GEOADD", "geo" + suffix, "13." + scattered, "52." + std::to_string(i), item}));
      run(encoded({"XADD", "stream" + suffix, std::to_string(i + 1), "user", item}));
    }
    run(encoded({"XGROUP", "CREATE", "stream" + suffix, "group", "0"}));
    run(encoded({"XREADGROUP", "GROUP", "group", "me", "STREAMS", "stream" + suffix, ">"}));
  }

  std::int64_t elements_;
  KvService service_{{.limit_bytes = std::uint64_t{1} << 30U}};
  std::vector<std::byte> memory_ = std::vector<std::byte>(kReplyBytesMax);
  std::array<Replies::Entry, 1> entry_{};
  Replies replies_{memory_, entry_, kReplyBytesMax};
  CommandHeader header_{};
};

template <std::int64_t kElements>
void time_command(benchmark::State& state, std::string_view text) {
  static FilledStore store(kElements);
  const std::size_t semicolon = text.find(';');
  const bool is_prepared = semicolon != std::string_view::npos;
  const std::string before = is_prepared ? store.body_of(text.substr(0, semicolon)) : "";
  const std::string body = store.body_of(is_prepared ? text.substr(semicolon + 1) : text);
  for (auto _ : state) {
    if (is_prepared) {
      state.PauseTiming();
      store.run(before);
      state.ResumeTiming();
    }
    benchmark::DoNotOptimize(store.run(body));
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis

int main(int count, char** arguments) {
  namespace redis = annulus::statemachine::kv::redis;
  for (const std::string_view text : redis::kTimedCommands) {
    const std::string name(text);
    benchmark::RegisterBenchmark((name + "/small").c_str(), redis::time_command<100>, text);
    benchmark::RegisterBenchmark((name + "/large").c_str(), redis::time_command<100'000>, text);
  }
  benchmark::Initialize(&count, arguments);
  benchmark::RunSpecifiedBenchmarks();
  benchmark::Shutdown();
}
