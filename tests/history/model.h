// What the replicated services must answer, as plainly as it can be said: maps of strings, no
// segments, no buckets. Written from the command encodings alone, so that it shares no bug with the
// services.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/kv_codec.h"
#include "statemachine/batch.h"
#include "tests/history/redis_model.h"
#include "tests/history/watch_model.h"

namespace annulus::history {

using Bytes = std::span<const std::byte>;
using statemachine::CommandStatus;

/// Service ids, as the simulator and `annulus dev` configure them.
constexpr std::uint8_t kKvService = 1;
constexpr std::uint8_t kBtreeService = 2;

struct Outcome {
  CommandStatus status = CommandStatus::kOk;
  std::string reply;
  bool operator==(const Outcome&) const = default;
};

/// What all entries of each service may weigh.
struct Limits {
  std::uint64_t kv = ~std::uint64_t{0};
  std::uint64_t btree = ~std::uint64_t{0};
};

/// The state of both services, and what a command does to it. Copies are cheap while it is small,
/// as in the histories that the general checker searches.
class Model {
 public:
  /// `reply_bytes_max` and `limits` as the replicas have them.
  explicit Model(std::uint32_t reply_bytes_max = 64 * 1024, const Limits& limits = {})
      : reply_bytes_max_(reply_bytes_max), limits_(limits) {}

  void set_limits(const Limits& limits) { limits_ = limits; }
  void set_feature_level(std::uint16_t level) { feature_level_ = level; }

  /// Executes one command of a service, or an atomic group of the engine. `seen` is the reply that
  /// its client got, if any. Where Redis leaves a choice, as of the member that SPOP takes or of
  /// the order in SMEMBERS, the model makes the same one if that is allowed.
  Outcome apply(std::uint8_t service, Bytes body, std::string_view seen = {});

  /// From now on, commands append their keyspace events to `events`. A tick appends "expired" for
  /// each key that it ends, also by its last field, and "hexpired" for a hash that keeps some.
  void record_events(Events* events) {
    events_ = events;
    redis_.record_events(events);
  }
  bool contains(const std::string& key) const { return kv_.contains(key) || redis_.contains(key); }
  bool has_expiry(const std::string& key) const {
    return kv_ends_.contains(key) || redis_.has_expiry(key);
  }
  /// The model does not choose victims, so it has to be told of them.
  void evict(const std::string& key);

  /// Order of insertion does not matter; equal states have equal hashes. There must be no keys of
  /// Redis commands.
  std::uint64_t hash() const;
  std::size_t entries() const { return kv_.size() + btree_.size(); }

 private:
  Outcome apply_native(Bytes body, std::string_view seen);
  Outcome apply_kv(Bytes body);
  Outcome apply_kv_items(Bytes body);
  Outcome move(Bytes body);
  Outcome watch(Bytes body);
  Outcome unchanged(Bytes body) const;
  struct Times {
    std::int64_t first;  // of the sender
    std::int64_t last;   // when the entry is to end
  };
  Outcome apply_kv_timed(statemachine::kv::KvOp op, std::uint8_t flags, const Times& times,
                         const std::string& key, const std::string& value);
  /// False, with nothing changed, beyond the limit. `end`: when it is no longer there; 0: never.
  bool store(const std::string& key, std::string value, std::uint64_t end);
  std::uint64_t end_of(const std::string& key) const;
  std::uint64_t kv_weight_of(const std::string& key) const;
  /// What each key with an expiry time counts more.
  std::uint64_t kv_index_weight() const;
  std::uint64_t kv_counted_weight() const {
    return kv_weight_ + kv_index_weight() * kv_ends_.size();
  }
  Outcome set_time(std::int64_t now);
  Outcome expire(std::uint8_t flags, const std::string& key, std::uint64_t end, bool over);
  void remove(std::map<std::string, std::string>::iterator entry, bool has_expired = false);
  Outcome apply_btree(Bytes body);
  Outcome apply_atomic(Bytes body);
  Outcome put(std::uint8_t flags, const std::string& key, std::string value, std::uint64_t end = 0,
              bool over = false);
  Outcome increment(const std::string& key, std::int64_t by);
  Outcome write_range(const std::string& key, std::int64_t offset, const std::string& value);
  Outcome range(std::uint64_t first, std::uint64_t last, std::uint32_t limit,
                std::uint32_t bytes_limit) const;

  std::map<std::string, std::string> kv_;
  std::map<std::string, std::uint64_t> kv_ends_;  // of those that have one
  std::uint64_t kv_now_ = 0;
  Events* events_ = nullptr;
  WatchModel watches_;
  RedisModel redis_;
  std::map<std::uint64_t, std::string> btree_;
  std::uint32_t reply_bytes_max_;
  Limits limits_;
  std::uint16_t feature_level_ = 1;
  std::uint64_t kv_weight_ = 0;
  std::uint64_t btree_weight_ = 0;
};

/// What of the state a command can see or change, for splitting a history into independent parts:
/// names of keys; "*kv" and "*bt" stand for all of a service.
std::vector<std::string> touched(std::uint8_t service, Bytes body);

/// Calls `each` for the parts of an atomic command, or for any other command itself.
void for_each_part(std::uint8_t service, Bytes body,
                   const std::function<void(std::uint8_t service, Bytes part)>& each);

/// True if the command changes nothing, whatever the state.
bool changes_nothing(std::uint8_t service, Bytes body);

inline Bytes as_bytes(const std::string& text) { return std::as_bytes(std::span{text}); }
inline std::string as_string(Bytes bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

}  // namespace annulus::history
