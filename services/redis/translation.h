// Turns the arguments of a Redis command into one native request of the key-value service, by the
// `translate` function of its row. A proxy sends that request, and a replica executes it for a
// script. The request refers to the arguments and to this object, so it is used at once.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/kv_command.h"
#include "services/kv/kv_key_space.h"
#include "services/redis/command.h"
#include "services/redis/native_reply.h"

namespace annulus::statemachine::kv::redis {

/// The time as the sender of a command knows it. Only commands that need it ask.
class SenderClock {
 public:
  /// On the ordered clock.
  virtual std::int64_t now_ms() = 0;
  /// The ordered clock minus calendar time.
  virtual std::int64_t offset_ms() = 0;
  /// Whether the cluster's calendar time is known to be wrong.
  virtual bool is_wrong() = 0;

 protected:
  ~SenderClock() = default;
};

/// How a command says when a key expires.
struct TimeForm {
  bool seconds;
  bool absolute;
};

/// Every method that returns text returns the error for the client, or nothing if there is none.
/// The text is valid until the next command.
class Translation {
 public:
  explicit Translation(SenderClock& clock) : clock_(clock) {}

  // These hold for the following commands.
  void set_database(std::uint8_t database) { database_ = database; }
  /// A script of an earlier level is translated as it was then.
  void set_rules(Rules rules) { rules_ = rules; }
  void set_seed(std::uint64_t seed) { random_ = seed; }

  /// The number of arguments fits the command's arity.
  std::string_view translate(const CommandInfo& command, Arguments arguments) {
    begin(command, arguments);
    return command.translate(*this);
  }
  void begin(const CommandInfo& command, Arguments arguments) {
    command_ = &command;
    arguments_ = arguments;
    request = {};
    is_beyond_limits_ = false;
  }

  KvRequest request;
  NativeShape shape{};
  /// Whether the error is due to a limit that Redis does not have.
  bool is_beyond_limits() const { return is_beyond_limits_; }

  // The rest is for the `translate` functions, which end with one of the finish methods.
  const CommandInfo& command() const { return *command_; }
  Arguments arguments() const { return arguments_; }
  std::size_t size() const { return arguments_.size(); }
  std::string_view operator[](std::size_t index) const { return arguments_[index]; }
  bool is(std::size_t index, std::string_view word) const {
    return index < size() && equals_ignoring_case(arguments_[index], word);
  }
  std::uint8_t database() const { return database_; }
  std::int64_t now_ms() { return clock_.now_ms(); }
  std::uint64_t random();
  Rules rules() const { return rules_; }

  /// Reads into the request when the key expires. Zero or less is an error unless `allows_past`.
  std::string_view read_time(TimeForm form, std::string_view amount, bool allows_past);
  std::string_view error(std::string text);
  static bool is_too_long(std::uint64_t value_bytes) { return value_bytes > kValueBytesMax; }
  std::string_view value_error(std::size_t bytes, std::size_t bytes_max = kValueBytesMax);

  /// For an op with one key.
  std::string_view finish(KvOp op, NativeShape its_shape, std::size_t key_index = 1) {
    request.op = op;
    shape = its_shape;
    const std::string_view name = arguments_[key_index];
    request.key = as_bytes(name);
    const bool is_plain = !needs_mark(database_, name) && name.size() <= kKeyBytesMax &&
                          request.value.size() <= kValueBytesMax && request.expected.empty();
    return is_plain ? std::string_view() : finish_unusual(name);
  }
  /// For an op whose items are `items`.
  std::string_view finish_items(KvOp op, NativeShape its_shape, Arguments items);
  /// For an op about all keys in `scope`.
  std::string_view finish_scope(KvOp op, NativeShape its_shape, KvScope scope);

 private:
  std::string_view finish_unusual(std::string_view name);
  std::string_view key_error(std::string_view name);
  Bytes mark(std::string_view name);

  SenderClock& clock_;
  const CommandInfo* command_ = nullptr;
  Arguments arguments_;
  Rules rules_;
  std::uint8_t database_ = 0;
  bool is_beyond_limits_ = false;
  KvScope scope_;
  std::uint64_t random_ = 0;
  std::vector<Bytes> items_;
  std::string marked_keys_;
  std::string error_;
};

}  // namespace annulus::statemachine::kv::redis
