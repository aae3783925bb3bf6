// The body of a Redis command that replicas execute: a BodyHead, and then each argument behind its
// length as a u32. It carries the sender's time and a random seed, so that the result depends on
// nothing but the body and the keys. The reply under kOk is RESP, errors included.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "services/kv/kv_codec.h"
#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

/// It stands where other bodies of the service have their KvOp.
constexpr std::uint8_t kRedisOp = 0x80;

enum BodyFlag : std::uint8_t {
  kResp3 = 1,
  /// The sender can wait. See Call::block().
  kMayBlock = 2,
  /// Scripts never block. From feature level 4 on, the bit asks them for a note of their ReadKeys.
  kListsReads = kMayBlock,
  /// The sender repeats a command that has blocked. See Call::has_waited().
  kHasWaited = 4,
  // The following ones need level 3.
  /// With either of these two bits, a write publishes keyspace events. Without kHasOutputs it
  /// then writes to the pub/sub hub too, so it is routed and stored as if it had kAnyKey.
  kNotifies = 8 | 16,
  kEventFlags = kNotifies | 32,
  /// The encoded acl::Permissions of a script's user follow its last argument.
  kRestricted = 64,
  /// Its events and messages are outputs. This needs kNotifies and level 4.
  kHasOutputs = 128,
};

struct BodyHead {
  /// From level 4 on, a read that does not count as a use has this for its `event_classes`.
  static constexpr std::uint8_t kNoUse = 1;
  bool is_no_use() const { return event_classes == kNoUse && (flags & kNotifies) == 0; }

  std::uint8_t op = kRedisOp;
  std::uint8_t flags = 0;
  std::uint8_t database = 0;
  std::uint8_t event_classes = 0;  // It is 0 or kNoUse without kNotifies.
  u32le seed{};
  u64le time{};  // on the ordered clock; see KvOp
};
static_assert(sizeof(BodyHead) == 16);

inline bool is_redis_body(Bytes body) { return !body.empty() && body[0] == std::byte{kRedisOp}; }

std::size_t body_bytes(Arguments arguments);
/// `body` has body_bytes() bytes.
void encode(const BodyHead& head, Arguments arguments, std::span<std::byte> body);

/// See CommandInfo::growth, to which this adds the index of expiry times. A command that is only
/// translated reserves its growth when it runs.
std::uint32_t growth_of(const CommandInfo& command, Arguments arguments,
                        Rules rules = {consensus::kNewestLevel});
std::uint32_t growth_by_size(Arguments arguments);

/// Reads a body from anyone. It refers to the body.
class ParsedBody {
 public:
  ParsedBody() {}  // NOLINT(modernize-use-equals-default): the union has no default
  explicit ParsedBody(Bytes body) { parse(body); }
  ParsedBody(const ParsedBody&) = delete;
  ParsedBody& operator=(const ParsedBody&) = delete;

  void parse(Bytes body);
  /// Gives back the memory of very many arguments. It is no longer valid.
  void trim() {
    if (many_.capacity() > kRetainedArguments) many_ = std::vector<std::string_view>();
  }
  /// Whether it is a command that replicas execute, with the right number of arguments. Only then
  /// may the following methods be called.
  bool valid() const { return command_ != nullptr; }
  const BodyHead& head() const { return *reinterpret_cast<const BodyHead*>(body_.data()); }
  std::size_t bytes() const { return body_.size(); }
  const CommandInfo& command() const { return *command_; }
  Arguments arguments() const { return arguments_; }
  bool has_events() const { return (head().flags & kNotifies) != 0; }
  bool has_outputs() const { return (head().flags & kHasOutputs) != 0; }
  /// Whether it writes its events to the hub itself, as the logs of feature level 3 ask for.
  bool notifies() const { return has_events() && !has_outputs(); }
  bool needs_settings_level() const {
    return head().flags > (kResp3 | kMayBlock | kHasWaited) ||
           (command_->has(kSinceLevel3) && command_->has(kWrites));
  }
  /// Returns nothing if the user of a script may do everything.
  std::optional<std::string_view> permissions() const {
    if ((head().flags & kRestricted) == 0) return std::nullopt;
    return arguments_.data()[arguments_.size()];
  }
  bool may_touch_any_key() const { return notifies() || command_->may_touch_any_key(arguments_); }
  /// Gives what growth_of() gives. The result for the newest level is also a bound at every other.
  std::uint32_t growth(Rules rules = {consensus::kNewestLevel}) const;
  /// Whether the command touches the key in argument 1 and no other, as nearly all do.
  bool has_one_key() const {
    const CommandInfo& row = *command_;
    return row.keys.first == 1 && (row.keys.last == 1 || arguments_.size() == 2) &&
           arguments_.size() > 1 && row.find_keys == nullptr && row.needs_any_key == nullptr &&
           !row.has(kAnyKey) && row.keys.last >= -1 && !notifies();
  }

 private:
  static constexpr std::size_t kRetainedArguments = 1'024;

  bool accept_settings();
  bool split(Bytes rest);
  bool split_many(Bytes rest);

  Bytes body_;
  const CommandInfo* command_ = nullptr;
  Arguments arguments_;
  /// The union saves clearing them for every command.
  union {
    std::array<std::string_view, 12> few_;
  };
  std::vector<std::string_view> many_;
};

}  // namespace annulus::statemachine::kv::redis
