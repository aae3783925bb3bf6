// From the arguments of a Redis command to the body of a replicated one. A Request refers to the
// arguments it was prepared from and is used at once.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "proxy/access/user.h"
#include "proxy/cluster/cluster_time.h"
#include "proxy/commands/command_table.h"
#include "proxy/commands/parallel_scripts.h"
#include "proxy/resp/resp_parser.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "services/lua/script_usage.h"
#include "services/redis/body.h"
#include "services/redis/notifications/events.h"
#include "services/redis/translation.h"

namespace annulus::proxy {

/// Ids of the two services in the cluster's config.
struct ServiceIds {
  std::uint8_t kv = 0;
  std::uint8_t btree = 0;  // 0: the cluster has none
};

/// How the cluster's answer becomes a Redis reply (see render_reply()).
enum class ReplyShape : std::uint8_t {
  kFirstOwn = 64,  // Those below it are a redis::NativeShape; see native_shape().
  kBtreeRange,     // an array of keys and values
  kWatch,          // +OK; the proxy keeps the reply
  kLimit,          // +OK; refused with the largest possible limit
  kOffset,         // +OK; the proxy keeps the reply
  kRemovals,       // nothing; the proxy keeps the reply
  kResp,           // the reply as it is
  // See transaction.h:
  kTransaction,  // an array of such replies
  kParts,        // such replies, one after the other
  kCondition,    // nothing: without it there are no other replies
  kKeyCount,     // nothing; a command of the proxy's own that follows reports the number
  kStatus,       // nothing; a command of the proxy's own that follows reports the KvStatus
  kScriptUsage,  // nothing; the INFO that follows reports the ScriptUsage
};

/// What a command or a transaction may add to the log of a pub/sub hub; see PublishThrottle.
struct PublishLoad {
  std::uint32_t bytes = 0;    // of the commands that may publish; 0 if there is none
  std::uint32_t scripts = 0;  // among them, which may publish more than their own size
};

/// Replies are taken to hold no longer values until one is seen.
constexpr std::uint32_t kOrdinaryValueBytes = 48 * 1024;

constexpr ReplyShape native_shape(redis::NativeShape shape) {
  return static_cast<ReplyShape>(shape);
}

/// Whether it is a CONFIG GET or CONFIG SET of one script budget, which becomes SCRIPT BUDGET.
bool configures_script_budget(const CommandInfo& command, redis::Arguments arguments);

/// This is one class because every kind of command fills in the same body, shape and flags, which
/// the Submitter and transactions then read without knowing the kind.
class Request final : private redis::SenderClock {
 public:
  /// `time` outlives this.
  Request(ServiceIds services, ClusterTime& time);

  /// Reads the arguments (the command's name first; their number fits its arity). Empty on success,
  /// otherwise the error for the client, valid until the next call.
  std::string_view prepare(const CommandInfo& command, redis::Arguments arguments);

  /// The next command is of a client with this protocol and user. Null may do everything.
  void set_client(bool resp3, const User* user) {
    resp3_ = resp3;
    user_ = user;
  }
  /// The following scripts report the keys that they read.
  void set_lists_reads(bool lists_reads) { lists_reads_ = lists_reads; }
  /// The following writes publish these effective keyspace events.
  void set_events(redis::EventMask events) { events_ = events; }
  /// From now on, reads say whether they count as uses of their keys. This needs kEvictionLevel.
  void mark_uses(bool is_no_touch) {
    marks_uses_ = true;
    is_no_touch_ = is_no_touch;
  }

  /// The following commands are for this database.
  void set_database(std::uint8_t database) {
    redis_.database = database;
    native_.set_database(database);
  }
  /// The cluster has reached redis::kRedisLevel. Until then commands are prepared for the level
  /// before it, and the caller must mind level_use().
  void on_redis_level() {
    at_redis_level_ = true;
    native_.set_redis_level(true);
  }
  /// `level` outlives this.
  void follow_feature_level(const std::uint16_t& level) { native_.follow_feature_level(level); }
  redis::LevelUse level_use() const { return std::max(level_use_, native_.level_use()); }

  /// Asks for the number of keys, or at redis::kRedisLevel for the KvDatabaseCounts, for a command
  /// of the proxy's own.
  void prepare_key_count();
  /// Asks for the store's KvStatus, for a command of the proxy's own.
  void prepare_status();
  /// Asks for the store's KvRemovals. It cannot be part of a transaction.
  void prepare_removals();
  /// Asks for the ScriptUsage, for INFO. See script_usage.h for where it may be sent.
  void prepare_script_usage();
  /// Asks for what WATCH has to keep (KvOp::kWatchKeys). As prepare().
  std::string_view prepare_watch(redis::Arguments arguments);
  /// Why the last prepare() failed: what Redis would have executed has no counterpart here. False:
  /// Redis answers an error, too.
  bool unsupported() const { return unsupported_ || native_.is_beyond_limits(); }

  /// The system service for what is an atomic command itself (FLUSHALL), and for a limit.
  std::uint8_t service() const { return service_; }
  std::uint8_t flags() const { return flags_; }  // of statemachine::CommandFlag
  ReplyShape shape() const { return shape_; }
  /// Its answer includes expired keys until a tick has removed them.
  bool counts_keys() const {
    return service_ == services_.kv && shape_ != ReplyShape::kResp &&
           (native_.request.op == statemachine::kv::KvOp::kCount || shape_ == ReplyShape::kStatus);
  }
  /// See count_lookups().
  std::uint32_t lookups() const;
  /// It lets a key expire some time.
  bool sets_expiry() const;
  PublishLoad publish_load() const {
    return shape_ == ReplyShape::kResp ? redis_publish_load() : native_publish_load();
  }
  /// How long the reply may be, if no value in it is longer than kOrdinaryValueBytes.
  std::uint32_t reply_bytes_likely() const;
  /// Of the longest value to be written, if that is over kOrdinaryValueBytes; else 0.
  std::uint32_t long_value_bytes() const;
  std::uint32_t body_bytes() const { return body_bytes_; }
  /// Writes the whole body: body_bytes() of them.
  void encode(std::span<std::byte> body) const;

 private:
  std::int64_t now_ms() override { return time_.now_ms(); }
  std::int64_t offset_ms() override { return time_.offset_ms(); }
  bool is_wrong() override { return time_.cluster_is_wrong(); }

  void begin(const CommandInfo& command, redis::Arguments arguments);
  void prepare_redis(const CommandInfo& command, redis::Arguments arguments);
  void prepare_script(const CommandInfo& command, redis::Arguments arguments);
  std::string_view prepare_with_expiry(const CommandInfo& command, redis::Arguments arguments);
  std::string_view prepare_own(const CommandInfo& command, redis::Arguments arguments);
  std::string_view prepare_config_set(redis::Arguments arguments);
  std::string_view prepare_script_budget(redis::Arguments arguments);
  std::string_view prepare_fence(redis::Arguments arguments);
  std::string_view prepare_btree(CommandId id, redis::Arguments arguments);
  std::string_view finish_kv(std::string_view error = {});
  PublishLoad redis_publish_load() const;
  PublishLoad native_publish_load() const {
    return has_native_events_ ? load_of_native_events() : PublishLoad{};
  }
  PublishLoad load_of_native_events() const;
  void mark_use(std::span<std::byte> body) const;
  void add_btree_clear();
  void encode_clear_all(std::span<std::byte> body) const;

  ServiceIds services_;
  ClusterTime& time_;
  ParallelScripts scripts_;
  std::array<std::string_view, 4> budget_arguments_;
  std::string budget_value_;
  std::vector<std::string_view> restricted_arguments_;
  std::vector<std::string_view> renamed_arguments_;
  const User* user_ = nullptr;
  redis::EventMask events_ = 0;
  bool has_native_events_ = false;
  bool marks_uses_ = false;
  bool is_no_touch_ = false;
  bool resp3_ = false;
  bool lists_reads_ = false;
  bool unsupported_ = false;
  std::uint8_t service_ = 0;
  std::uint8_t flags_ = 0;
  ReplyShape shape_{};
  std::uint32_t body_bytes_ = 0;
  bool at_redis_level_ = false;
  redis::LevelUse level_use_{};
  redis::Translation native_{*this};
  statemachine::btree::BtreeRequest btree_;
  statemachine::kv::redis::BodyHead redis_;
  statemachine::LimitCommand limit_;
};

}  // namespace annulus::proxy
