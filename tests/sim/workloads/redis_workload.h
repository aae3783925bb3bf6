// What one simulated client sends as a proxy for Redis clients would: single commands,
// transactions, scripts, the attempts of blocking commands, and ticks of the ordered clock.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <map>
#include <string>

#include "services/redis/body.h"
#include "tests/sim/workloads/redis_commands.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {

Draw encode_redis(const statemachine::kv::redis::BodyHead& head, const Words& words);
/// Appends a command to the arguments of kCommandsScript.
void add_to_script(Words& arguments, const Words& command);

struct RedisWorkloadOptions {
  std::uint32_t body_bytes_max = 20'000;
  /// Every replica sees each command that is for all of the state, such as a tick of the clock.
  bool has_one_clock = true;
  /// EVAL stores its script in a key class that depends on the partitions that the replica holds.
  /// If those change, the replica cannot be compared with one that has held others.
  bool may_store_scripts = true;
  /// There is one store of scripts, so the model knows the reply of EVALSHA.
  bool has_one_script_store = true;
  /// One list is so long that a client must fetch it, and that it is freed in steps.
  bool has_long_list = false;
  /// No model judges the replies. So any command may be sent, and to any database.
  bool is_unjudged = false;
  /// Writes raise keyspace events for a subscriber that never reads, so the state shows their
  /// order.
  bool has_events = false;
};

class RedisWorkload {
 public:
  /// By the names of tests/sim/checkers/rare_paths.h.
  using Counts = std::map<std::string, std::uint64_t>;

  RedisWorkload(Rng rng, const KeySpace& space, const RedisWorkloadOptions& options)
      : rng_(rng),
        options_(options),
        commands_(rng_.fork(), space.letter, options.body_bytes_max) {}

  /// `writer` appears in the elements that the command makes up.
  Draw draw(const std::string& writer);
  /// Tells it the reply to any command of its client.
  void on_reply(const Operation& operation, Counts& counts);
  Draw encode(const Words& words, std::uint8_t flags = 0);
  /// The client's time, which its commands carry.
  std::int64_t now() const { return now_; }
  /// It is at least so many milliseconds after the start of the run.
  void advance_to(std::int64_t elapsed_ms) { now_ = std::max(now_, kStartMs + elapsed_ms); }

 private:
  static constexpr std::int64_t kStartMs = 1'000;

  Draw draw_any(const std::string& writer);
  Draw with_events(Draw draw) const;
  Draw draw_for_events(const std::string& writer);
  Words draw_command();
  Draw draw_native(const std::string& writer);
  Draw draw_transaction(const std::string& writer);
  Draw draw_script(const std::string& writer);
  Draw draw_recording_script(const std::string& writer);
  Draw draw_for_long_list(const std::string& writer);

  Rng rng_;
  RedisWorkloadOptions options_;
  RedisCommands commands_;
  std::int64_t now_ = kStartMs;
  std::deque<Words> blocked_;  // commands that found nothing, and are to be sent again
};

}  // namespace annulus::sim
