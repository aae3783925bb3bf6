// The part of the model that knows Redis: the commands that the simulator sends, in the forms in
// which it sends them, and the keys that they work on. It follows Redis's documentation and uses no
// code of the service. It knows no memory limit. Model owns it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/rules.h"
#include "services/kv/kv_codec.h"
#include "statemachine/batch.h"
#include "tests/history/redis_state.h"

namespace annulus::history {

struct Outcome;

/// The keys of Redis commands begin with this, and no other keys do.
constexpr std::string_view kRedisKeyPrefix = "redis:";

/// Runs the commands in ARGV, each behind the number of its words, and returns their replies.
constexpr std::string_view kCommandsScript =
    "local replies, at = {}, 1 while ARGV[at] do local last = at + ARGV[at] "
    "table.insert(replies, redis.pcall(unpack(ARGV, at + 1, last))) at = last + 1 end "
    "return replies";
constexpr std::string_view kCommandsScriptDigest = "1b7c2836e447147828277bb0d43a074076a224bf";
/// Makes KEYS[1] a list of ARGV[2] elements: ARGV[1], the element's number, and ARGV[3] dashes.
constexpr std::string_view kFillScript =
    "redis.call('del', KEYS[1]) local dashes = string.rep('-', ARGV[3]) for i = 1, ARGV[2] do "
    "redis.call('rpush', KEYS[1], ARGV[1] .. i .. dashes) end return redis.call('llen', KEYS[1])";

/// A Redis command as redis/body.h encodes it.
struct RedisRequest {
  static bool is_one(std::span<const std::byte> body);
  explicit RedisRequest(std::span<const std::byte> body);

  bool writes() const;
  /// The arguments that are keys.
  std::vector<std::string> keys() const;

  redis::Words words;
  std::uint64_t time = 0;
  bool may_block = false;
  bool has_waited = false;
};

class RedisModel {
 public:
  /// See Model::apply() for `seen`.
  Outcome apply(const RedisRequest& request, std::string_view seen, consensus::Rules rules);
  /// Executes what a proxy makes of SET, GET, DEL or PEXPIRE. `first` and `last` are as in
  /// KvRequest.
  Outcome apply_native(statemachine::kv::KvOp op, const std::string& key, const std::string& value,
                       std::int64_t first, std::int64_t last);

  /// Removes the keys and fields that have expired by this time of the ordered clock.
  void set_time(std::uint64_t now);
  /// See Model::record_events().
  void record_events(Events* events) { events_ = events; }
  bool contains(const std::string& key) const { return keys_.contains(key); }
  bool has_expiry(const std::string& key) const;
  void remove(const std::string& key) { keys_.erase(key); }
  void clear() { keys_.clear(); }
  std::size_t size() const { return keys_.size(); }

 private:
  std::string execute(redis::Call& call);
  std::string manage_scripts(const redis::Call& call);
  std::string run_script(redis::Call& call);

  redis::Keys keys_;
  Events* events_ = nullptr;
  std::uint64_t now_ = 0;
  bool has_commands_script_ = false;  // for EVALSHA
};

}  // namespace annulus::history
