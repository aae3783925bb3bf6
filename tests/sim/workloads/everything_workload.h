// What one client sends in the mode with all features. To the commands of the other two workloads
// it adds cache entries that fill the store, expiring fields, scripts that can be guessed, and a
// proxy's background work: eviction and reading the pub/sub hub. Every write raises its events.
#pragma once

#include <cstdint>
#include <string>

#include "services/kv/eviction/eviction_rule.h"
#include "tests/sim/workloads/redis_workload.h"
#include "tests/sim/workloads/workload.h"

namespace annulus::sim {

/// Makes a request to read the messages from `cursor` on. All clients act as one member of the hub.
Draw hub_read(std::uint64_t cursor);

class EverythingWorkload {
 public:
  /// The two workloads outlive it.
  EverythingWorkload(Rng rng, Workload& native, RedisWorkload& redis, std::uint64_t limit_bytes,
                     std::uint32_t body_bytes_max)
      : rng_(rng),
        native_(native),
        redis_(redis),
        commands_(rng_.fork(), kCommonKeys.letter, body_bytes_max),
        limit_bytes_(static_cast<std::int64_t>(limit_bytes)),
        body_bytes_max_(body_bytes_max) {}

  /// The client has `submitted` so many commands. It need not submit this one.
  Draw draw(const std::string& writer, std::uint32_t submitted);
  /// Tells it the reply to any command of its client.
  void on_reply(const Operation& operation);

 private:
  Draw draw_setup(const std::string& writer);
  Draw draw_any(const std::string& writer);
  Draw draw_cache_entry(const std::string& writer);
  Draw draw_cache_read();
  Draw draw_script(const std::string& writer);
  Draw draw_policy();
  Draw draw_eviction();
  Draw update_hub() const;
  std::string cache_key();
  void on_hub_reading(std::string_view reply);

  Rng rng_;
  Workload& native_;
  RedisWorkload& redis_;
  RedisCommands commands_;
  const std::int64_t limit_bytes_;
  const std::uint32_t body_bytes_max_;

  bool has_policy_ = false;
  statemachine::kv::EvictionRule rule_;  // the last one that it has set or heard of
  std::string survey_;                   // the last answer, until its victims are ordered
  std::uint32_t evicts_from_ = 0;        // a number of submitted commands

  bool has_joined_ = false;
  bool has_missed_messages_ = false;
  std::uint64_t cursor_ = 0;
};

}  // namespace annulus::sim
