// Fills Redis keys of each type, for the measurements of their memory and of their instructions.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv_service/kv_service.h"
#include "services/redis/body.h"
#include "statemachine/service_harness.h"

namespace annulus::bench {

using Words = std::vector<std::string>;

constexpr std::array<std::string_view, 5> kCollectionTypes = {"hash", "list", "set", "zset",
                                                              "stream"};

/// It has 16 bytes, and consecutive numbers do not give sorted names.
inline std::string element_name(std::uint64_t number) {
  return "element:" + std::to_string(10'000'000 + number * 7'368'787 % 90'000'000);
}

/// The command that adds the element with this number, which counts from 1, to a key.
inline Words add_element(std::string_view type, const std::string& key, std::uint64_t number) {
  const std::string name = element_name(number);
  if (type == "hash") return {"HSET", key, name, "value:" + std::to_string(number % 10'000)};
  if (type == "list") return {"RPUSH", key, name};
  if (type == "set") return {"SADD", key, name};
  if (type == "zset") return {"ZADD", key, std::to_string(number), name};
  return {"XADD", key, std::to_string(1'700'000'000'000 + number) + "-0", "field", name};
}

/// A key-value service that executes Redis commands in the calling thread.
class LocalStore {
 public:
  explicit LocalStore(std::uint32_t reply_bytes_max = 64U << 10U) : harness_(reply_bytes_max) {}

  static std::string body_of(const Words& words) {
    const std::vector<std::string_view> arguments(words.begin(), words.end());
    std::string body(statemachine::kv::redis::body_bytes(arguments), '\0');
    statemachine::kv::redis::encode({}, arguments, std::as_writable_bytes(std::span{body}));
    return body;
  }

  statemachine::Answer try_body(const std::string& body) { return harness_.run(service_, body); }
  /// Returns the reply, which must not be an error.
  std::string run_body(const std::string& body) {
    statemachine::Answer answer = try_body(body);
    CHECK(answer.status == statemachine::CommandStatus::kOk && !answer.bytes.starts_with('-'));
    return std::move(answer.bytes);
  }
  std::string run(const Words& words) { return run_body(body_of(words)); }

  /// The memory of its segments as far as they are in use, including what is free in between.
  std::uint64_t used_bytes() {
    const statemachine::SegmentStore& segments = service_.segments();
    std::uint64_t bytes = 0;
    for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
      const statemachine::SegmentId id{i};
      if (segments.live(id)) bytes += segments.bytes(id).size();
    }
    return bytes;
  }

 private:
  statemachine::kv::KvService service_{{}};
  statemachine::ServiceHarness harness_;
};

}  // namespace annulus::bench
