#include "perf/bench/load/mixed_writes.h"

#include "perf/bench/load/redis_load.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kKeysOfEachKind = 32;
constexpr std::size_t kLongValueBytes = 200'000;

std::string bulk_reply(const std::string& value) {
  return "$" + std::to_string(value.size()) + "\r\n" + value;
}

annulus::Result<tools::RedisLink> connect_patiently(std::uint16_t port) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
  if (link) link->set_patience(RedisLoad::kPatienceSeconds);
  return link;
}

}  // namespace

Status MixedWrites::write(std::uint16_t port) {
  auto link = connect_patiently(port);
  if (!link) return link.error();
  const std::string generation = std::to_string(++generation_);
  for (std::uint32_t i = 1; i <= kKeysOfEachKind; ++i) {
    const std::string n = std::to_string(i);
    const std::string value = generation + "." + n;
    const std::string long_value = value + std::string(kLongValueBytes, 'l');
    const std::string tree_key = std::to_string((std::uint64_t{i} << 50) + generation_);
    const std::string tree_key_before = std::to_string((std::uint64_t{i} << 50) + generation_ - 1);
    const auto replies = link->call({{"SET", "expired:" + n, value, "PX", "1"},
                                     {"SET", "ttl:" + n, value, "EX", "86400"},
                                     {"WATCH", "count:" + n},
                                     {"MULTI"},
                                     {"INCR", "count:" + n},
                                     {"SET", "from:" + n, value},
                                     {"EXEC"},
                                     {"RENAME", "from:" + n, "to:" + n},
                                     {"SET", "long:" + n, long_value},
                                     {"BT.INSERT", tree_key, value},
                                     {"BT.DELETE", tree_key_before}});
    if (!replies) return replies.error();
    for (const std::string& reply : *replies) {
      if (reply.starts_with('-') || reply == "*-1") return Error{"a write was answered " + reply};
    }
    expected_[{"EXISTS", "expired:" + n, "from:" + n}] = ":0";
    expected_[{"GET", "ttl:" + n}] = bulk_reply(value);
    expected_[{"GET", "count:" + n}] = bulk_reply(generation);
    expected_[{"GET", "to:" + n}] = bulk_reply(value);
    expected_[{"GET", "long:" + n}] = bulk_reply(long_value);
    expected_[{"BT.COUNT", tree_key, tree_key}] = ":1";
    expected_[{"BT.COUNT", tree_key_before, tree_key_before}] = ":0";
  }
  return {};
}

Status MixedWrites::verify(std::uint16_t port) const {
  auto link = connect_patiently(port);
  if (!link) return link.error();
  for (const auto& [read, expected] : expected_) {
    const auto replies = link->call({read});
    if (!replies) return replies.error();
    if (replies->front() == expected) continue;
    return Error{"an acknowledged write did not survive the restart, which is a bug: " + read[0] +
                 " " + read[1] + " returned '" + replies->front().substr(0, 40) + "' instead of '" +
                 expected.substr(0, 40) + "'"};
  }
  return {};
}

}  // namespace annulus::bench
