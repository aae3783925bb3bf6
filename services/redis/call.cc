#include "services/redis/call.h"

#include <cmath>
#include <string>

#include "services/kv/kv_glob.h"
#include "services/redis/executor.h"
#include "services/redis/extended_precision.h"
#include "services/redis/notifications/key_events.h"

namespace annulus::statemachine::kv::redis {

Call::Call(Executor& executor, const CommandInfo& command, Arguments arguments, Output& reply,
           bool may_block)
    : executor_(executor),
      command_(command),
      arguments_(arguments),
      keys_(executor.keys()),
      reply_(reply),
      may_block_(may_block) {}

void Call::arity_error() {
  error("ERR wrong number of arguments for '" + std::string(command_.name) + "' command");
}

bool Call::integer(std::size_t index, std::int64_t& value, std::string_view error) {
  if (parse_integer(arguments_[index], value)) return true;
  reply_.error(error);
  return false;
}

bool Call::real(std::size_t index, double& value, std::string_view error) {
  if (parse_double(arguments_[index], value)) return true;
  reply_.error(error);
  return false;
}

bool Call::timeout(std::size_t index, std::uint64_t& milliseconds) {
  long double seconds = 0;
  if (!parse_long_double(arguments_[index], seconds)) {
    error("ERR timeout is not a float or out of range");
    return false;
  }
  const long double rounded = std::ceil(multiply_extended(seconds, 1'000));
  const auto most = static_cast<long double>(INT64_MAX - static_cast<std::int64_t>(keys_.now()));
  if (rounded < 0 || rounded > most) {
    error(rounded < 0 ? "ERR timeout is negative" : "ERR timeout is out of range");
    return false;
  }
  milliseconds = static_cast<std::uint64_t>(rounded);
  return true;
}

bool Call::accepts_pattern(std::size_t index) {
  if (arguments_[index].size() <= kPatternBytesMax || !keys_.rules().bounds_commands()) return true;
  limit_error(long_pattern_error(arguments_[index]));
  return false;
}

Collection* Call::open(std::size_t index, KvType type) {
  Collection* const collection = keys_.open(arguments_[index], type);
  if (collection == nullptr) error(kWrongTypeError);
  return collection;
}

bool Call::reserve(std::uint64_t bytes) {
  if (executor_.has_room(command_, bytes)) return true;
  refuse_for_memory();
  return false;
}

void Call::limit_error(std::string_view text) {
  outcome_ = Outcome::kBeyondLimits;
  executor_.note_shortage(Executor::Shortage::kOtherLimit);
  error(text);
}

void Call::refuse_for_memory() {
  outcome_ = Outcome::kNoSpace;
  reply_.clear();
  error("OOM command not allowed when used memory > 'maxmemory'.");
}

bool Call::block(std::uint64_t timeout_ms, Arguments retry) {
  if (!may_block_) return false;
  outcome_ = Outcome::kBlocked;
  const auto write = [this](const auto& wire) {
    reply_.raw(as_text(std::as_bytes(std::span{&wire, 1})));
  };
  reply_.clear();
  write(BlockedHead{timeout_ms});
  for (const std::string_view argument : retry) {
    write(u32le{static_cast<std::uint32_t>(argument.size())});
    reply_.raw(argument);
  }
  return true;
}

bool Call::has_waited() const { return may_block_ && executor_.has_waited(); }

void Call::add_event(EventFlag kind, std::string_view name, Key key, EventStyle style) {
  events_->add(kind, name, key, style);
}

std::uint64_t Call::random(std::uint64_t bound) {
  return static_cast<std::uint64_t>(Uint128{executor_.next_random()} * bound >> 64U);
}

}  // namespace annulus::statemachine::kv::redis
