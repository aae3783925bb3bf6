// One execution of a Redis command: what its function in the command table works with. The function
// writes exactly one reply. If that is an error, it changes nothing.
#pragma once

#include <cstdint>
#include <string_view>

#include "services/redis/command.h"
#include "services/redis/errors.h"
#include "services/redis/keyspace.h"
#include "services/redis/notifications/events.h"
#include "services/redis/numbers.h"
#include "services/redis/output.h"

namespace annulus::statemachine::kv::redis {

class Executor;
class KeyEvents;

/// What a sender that waits gets under kNotFound. The body of a command without its BodyHead
/// follows, if the sender is to repeat that one in place of its own.
struct BlockedHead {
  u64le timeout_ms;  // 0: none
};

class Call {
 public:
  enum class Outcome : std::uint8_t { kReplied, kNoSpace, kBlocked, kBeyondLimits, kAtBorder };

  Call(Executor& executor, const CommandInfo& command, Arguments arguments, Output& reply,
       bool may_block);

  Executor& executor() { return executor_; }
  const CommandInfo& command() const { return command_; }
  Arguments arguments() const { return arguments_; }
  std::size_t size() const { return arguments_.size(); }
  std::string_view operator[](std::size_t index) const { return arguments_[index]; }
  /// Whether an argument is there and is this word, in any case.
  bool is(std::size_t index, std::string_view word) const {
    return index < size() && equals_ignoring_case(arguments_[index], word);
  }
  Keyspace& keys() { return keys_; }
  Output& reply() { return reply_; }
  Outcome outcome() const { return outcome_; }

  void error(std::string_view text) { reply_.error(text); }
  void arity_error();
  /// For an error that Redis would not give, and that a script therefore does not expect.
  void limit_error(std::string_view text);
  /// For a command that needs a key of another group of replicas, and has changed nothing.
  void border_error(std::string_view text) {
    outcome_ = Outcome::kAtBorder;
    error(text);
  }

  // Each of these replies with an error if it returns false or null.
  bool integer(std::size_t index, std::int64_t& value, std::string_view error = kNotInteger);
  bool real(std::size_t index, double& value, std::string_view error = kNotFloat);
  /// Reads the timeout of a blocking command, which is given in seconds.
  bool timeout(std::size_t index, std::uint64_t& milliseconds);
  /// Checks the length of the glob pattern in an argument.
  bool accepts_pattern(std::size_t index);
  /// Opens the key in an argument; see Keyspace::open().
  Collection* open(std::size_t index, KvType type);
  /// A command with kUnboundedGrowth calls this before it changes anything, with the sum of
  /// item_weight() over the items that it adds and kNewKeyGrowth for each key that it writes.
  bool reserve(std::uint64_t bytes);
  /// Answers that the store is full. The command must have changed nothing.
  void refuse_for_memory();
  static constexpr std::uint64_t kNewKeyGrowth = kKeyBytesMax + 96;

  /// For a blocking command that has found nothing and changed nothing. If the sender can wait,
  /// this tells it to, and returns true. It then sends `retry`, or else the same command, until
  /// that finds something. In a transaction or a script this returns false, and the command replies
  /// null.
  bool block(std::uint64_t timeout_ms, Arguments retry = {});
  bool may_block() const { return may_block_; }
  /// Whether this is such a repetition.
  bool has_waited() const;
  /// Whether an argument is a key that has got another type during the wait, which goes on.
  bool waits_past(std::size_t index, KvType type) {
    return has_waited() && keys_.type_of(arguments_[index]).value_or(type) != type;
  }

  /// It is null while keyspace notifications are off.
  KeyEvents* events() const { return events_; }
  void set_events(KeyEvents* events) { events_ = events; }
  /// Says that the command changes a key. The event is published when the command has ended.
  void notify(EventFlag kind, std::string_view name, const Key& key,
              EventStyle style = EventStyle::kChange) {
    if (events_ != nullptr) [[unlikely]] {
      add_event(kind, name, key, style);
    }
  }

  /// A number below `bound`, which is the same on all replicas.
  std::uint64_t random(std::uint64_t bound);

 private:
  void add_event(EventFlag kind, std::string_view name, Key key, EventStyle style);

  Executor& executor_;
  const CommandInfo& command_;
  Arguments arguments_;
  Keyspace& keys_;
  Output& reply_;
  KeyEvents* events_ = nullptr;
  bool may_block_;
  Outcome outcome_ = Outcome::kReplied;
};

}  // namespace annulus::statemachine::kv::redis
