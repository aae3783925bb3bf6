// From the arguments of a Redis command to the body of a replicated one. A Request refers to the
// arguments it was prepared from and is used at once.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <span>
#include <string_view>

#include "proxy/cluster_time.h"
#include "proxy/command_table.h"
#include "proxy/resp_parser.h"
#include "proxy/scripts.h"
#include "statemachine/btree/btree_codec.h"
#include "statemachine/kv/kv_codec.h"
#include "statemachine/services/kv/redis/body.h"

namespace annulus::proxy {

/// Ids of the two services in the cluster's config.
struct ServiceIds {
  std::uint8_t kv = 0;
  std::uint8_t btree = 0;  // 0: the cluster has none
};

/// How the cluster's answer becomes a Redis reply (see render_reply()).
enum class ReplyShape : std::uint8_t {
  kOk,          // +OK
  kOkOrNull,    // +OK, or null when a condition was not met
  kOneOrZero,   // 1, or 0 when a condition was not met or the key was absent
  kInteger,     // the number in the reply
  kIncrement,   // the same, or null when the key was absent; refused with Redis' texts
  kDecrement,   // the same, or NEX when the key was absent
  kBulk,        // the bytes, or null when the key was absent
  kOldValue,    // the value before the command, or null
  kValues,      // an array of bulk strings and nulls
  kBtreeRange,  // an array of keys and values
  // When a key expires: -2 when it is absent, -1 when it does not.
  kTtl,
  kPttl,
  kExpireTime,
  kPexpireTime,
  kType,       // "string" or "none"
  kScan,       // where to go on, and keys
  kKeys,       // an array of keys
  kRandomKey,  // the first of them, or null
  kRename,     // +OK; an error when the key was absent
  kRenameNx,   // 1, or 0 when a condition was not met; an error when the key was absent
  kDecimal,    // a number as a bulk string; refused with Redis' texts
  kWatch,      // +OK; the proxy keeps the reply
  kLimit,      // +OK; refused with the largest possible limit
  kOffset,     // +OK; the proxy keeps the reply
  kResp,       // the reply as it is
  // See transaction.h:
  kTransaction,  // an array of such replies
  kParts,        // such replies, one after the other
  kCondition,    // nothing: without it there are no other replies
  kKeyCount,     // nothing; a command of the proxy's own that follows reports the number
  kStatus,       // nothing; a command of the proxy's own that follows reports the KvStatus
};

/// Replies are taken to hold no longer values until one is seen.
constexpr std::uint32_t kOrdinaryValueBytes = 48 * 1024;

/// How a command says when a key expires.
struct TimeForm {
  bool seconds;
  bool absolute;
};

class Request {
 public:
  /// `time` and `scripts` outlive this.
  Request(ServiceIds services, ClusterTime& time, Scripts& scripts)
      : services_(services), time_(time), scripts_(scripts) {}

  /// Reads the arguments (the command's name first; their number fits its arity). Empty on success,
  /// otherwise the error for the client, valid until the next call.
  std::string_view prepare(const CommandInfo& command, std::span<const std::string_view> arguments);

  /// The following commands are of a client that speaks this protocol.
  void set_resp3(bool resp3) { redis_.flags = resp3 ? statemachine::kv::redis::kResp3 : 0; }

  /// Asks for the number of keys, for a command of the proxy's own.
  void prepare_key_count();
  /// Asks for the store's KvStatus, for a command of the proxy's own.
  void prepare_status();
  /// Asks for what WATCH has to keep (KvOp::kWatchKeys). As prepare().
  std::string_view prepare_watch(std::span<const std::string_view> arguments);
  /// Why the last prepare() failed: what Redis would have executed has no counterpart here. False:
  /// Redis answers an error, too.
  bool unsupported() const { return unsupported_; }

  /// The system service for what is an atomic command itself (FLUSHALL), and for a limit.
  std::uint8_t service() const { return service_; }
  std::uint8_t flags() const { return flags_; }  // of statemachine::CommandFlag
  ReplyShape shape() const { return shape_; }
  /// It lets a key expire some time.
  bool sets_expiry() const;
  /// How long the reply may be, if no value in it is longer than kOrdinaryValueBytes.
  std::uint32_t reply_bytes_likely() const;
  /// Of the longest value to be written, if that is over kOrdinaryValueBytes; else 0.
  std::uint32_t long_value_bytes() const;
  std::uint32_t body_bytes() const { return body_bytes_; }
  /// Writes the whole body: body_bytes() of them.
  void encode(std::span<std::byte> body) const;

 private:
  using Strings = std::span<const std::string_view>;

  void prepare_redis(const CommandInfo& command, Strings arguments);
  std::string_view prepare_kv(const CommandInfo& command, Strings arguments);
  std::string_view prepare_set(const CommandInfo& command, Strings arguments);
  std::string_view prepare_timed(const CommandInfo& command, Strings arguments);
  std::string_view prepare_rare(CommandId id, Strings arguments);
  std::string_view prepare_getex(const CommandInfo& command, Strings arguments);
  std::string_view prepare_expire(const CommandInfo& command, Strings arguments);
  std::string_view prepare_expiry(CommandId id, Strings arguments);
  std::string_view prepare_keys(CommandId id, Strings arguments);
  std::string_view prepare_scan(Strings arguments);
  std::string_view prepare_copy(Strings arguments);
  std::string_view prepare_script(CommandId id, Strings arguments);
  std::string_view prepare_comparison(KnownScript script, Strings arguments);
  std::string_view prepare_config_set(Strings arguments);
  std::string_view prepare_bits(CommandId id, Strings arguments);
  std::string_view read_time(const CommandInfo& command, TimeForm form, std::string_view amount,
                             bool any);
  std::string_view prepare_sum(CommandId id, Strings arguments);
  std::string_view prepare_range(CommandId id, Strings arguments);
  std::string_view prepare_flush(CommandId id, Strings arguments);
  std::string_view prepare_many(CommandId id, Strings arguments);
  std::string_view prepare_btree(CommandId id, Strings arguments);
  std::string_view finish_kv();
  void encode_clear_all(std::span<std::byte> body) const;
  std::string_view key_error(std::size_t bytes);
  std::string_view value_error(std::size_t bytes, std::uint32_t bytes_max);

  ServiceIds services_;
  ClusterTime& time_;
  Scripts& scripts_;
  bool unsupported_ = false;
  std::uint8_t service_ = 0;
  std::uint8_t flags_ = 0;
  ReplyShape shape_{};
  std::uint32_t body_bytes_ = 0;
  statemachine::kv::KvRequest kv_;
  statemachine::btree::BtreeRequest btree_;
  statemachine::kv::redis::BodyHead redis_;
  Strings arguments_;
  statemachine::LimitCommand limit_;
  std::array<statemachine::kv::Bytes, kArgumentsMax> items_;
  std::array<char, 192> error_;
  std::uint64_t random_ = 0x9e3779b97f4a7c15;
};

}  // namespace annulus::proxy
