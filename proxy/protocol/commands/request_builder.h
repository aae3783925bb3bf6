// Turns the arguments of a Redis command into a Request. It chooses between a native request and a
// Redis body, and rewrites the commands that the replicas know under another name. Each thread's
// Submitter has one.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/clock/cluster_clock.h"
#include "proxy/protocol/commands/parallel_scripts.h"
#include "proxy/protocol/commands/request.h"
#include "proxy/protocol/users/user.h"

namespace annulus::proxy {

/// Whether it is a CONFIG GET or CONFIG SET of one script budget, which becomes SCRIPT BUDGET.
bool configures_script_budget(const CommandInfo& command, redis::Arguments arguments);

class RequestBuilder final : private redis::SenderClock {
 public:
  /// `time` and `own_services` outlive this.
  RequestBuilder(ServiceIds services, consensus::ClusterClock& time,
                 std::span<const OwnService> own_services = {});

  /// The next command is of a client with this protocol and user. Null may do everything.
  void set_client(bool resp3, const User* user) {
    resp3_ = resp3;
    user_ = user;
  }
  /// The following scripts report the keys that they read.
  void set_lists_reads(bool lists_reads) { lists_reads_ = lists_reads; }
  /// The following writes publish these effective keyspace events.
  void set_events(redis::EventMask events) { request_.set_events(events); }
  /// From now on, reads say whether they count as uses of their keys.
  void mark_uses(bool is_no_touch) { request_.mark_uses(is_no_touch); }
  /// The following commands are for this database.
  void set_database(std::uint8_t database) {
    request_.redis_head().database = database;
    native().set_database(database);
  }

  /// Prepares a client's command. The arguments begin with its name, and their number fits its
  /// arity. Returns the error for the client, which is valid until the next call, or nothing.
  std::string_view prepare(const CommandInfo& command, redis::Arguments arguments);
  /// Asks for the KvDatabaseCounts, for a command of the proxy's own.
  void prepare_key_count();
  /// Asks for the store's KvStatus, for a command of the proxy's own.
  void prepare_status();
  /// Asks for the store's KvRemovals. It cannot be part of a transaction.
  void prepare_removals();
  /// Asks for the ScriptUsage, for INFO. See script_usage.h for where it may be sent.
  void prepare_script_usage();
  /// Asks for what WATCH has to keep (KvOp::kWatchKeys). As prepare().
  std::string_view prepare_watch(redis::Arguments arguments);

  /// Returns what was prepared last. It can be sent only if there was no error.
  const Request& request() const { return request_; }
  /// Returns whether prepare() has failed for a command that Redis would have executed.
  bool unsupported() const { return unsupported_ || request_.translation().is_beyond_limits(); }

 private:
  std::int64_t now_ms() override { return time_.now_ms(); }
  std::int64_t offset_ms() override { return time_.offset().ms; }
  bool is_wrong() override { return time_.is_wrong(); }

  redis::Translation& native() { return request_.translation(); }
  void begin(const CommandInfo& command, redis::Arguments arguments);
  std::string_view finish_native(std::string_view error);
  void finish_redis(ReplyShape shape = ReplyShape::kResp);
  void prepare_rewritten(redis::Arguments arguments);
  void prepare_script(const CommandInfo& command, redis::Arguments arguments);
  std::string_view prepare_with_expiry(const CommandInfo& command, redis::Arguments arguments);
  std::string_view prepare_own(const CommandInfo& command, redis::Arguments arguments);
  std::string_view prepare_config_set(redis::Arguments arguments);
  std::string_view prepare_script_budget(redis::Arguments arguments);
  std::string_view prepare_fence(redis::Arguments arguments);
  std::string_view prepare_btree();

  consensus::ClusterClock& time_;
  const std::span<const OwnService> own_services_;
  Request request_;
  bool unsupported_ = false;
  bool resp3_ = false;
  bool lists_reads_ = false;
  const User* user_ = nullptr;
  ParallelScripts scripts_;
  // The request refers to these if its command was rewritten.
  std::array<std::string_view, 4> budget_arguments_;
  std::string budget_value_;
  std::vector<std::string_view> restricted_arguments_;
  std::vector<std::string_view> renamed_arguments_;
};

}  // namespace annulus::proxy
