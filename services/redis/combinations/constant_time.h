// Says which commands take a time that hardly depends on the state, so that clients need not admit
// them by their cost (docs/internals/admission.md). No result depends on it.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <string_view>

#include "services/redis/combinations/command_bounds.h"

namespace annulus::statemachine::kv::redis {

/// A command with more arguments, or a transaction with more commands, is not of constant time.
constexpr std::uint8_t kConstantTimeItemsMax = 32;

/// Returns the most arguments with which the command takes constant time, or 0 if it never does.
inline std::uint8_t constant_time_arguments_max(const CommandInfo& command) {
  static constexpr auto kAlsoConstant = std::to_array<std::string_view>(
      {"blmove", "blpop", "brpop", "brpoplpush", "del", "getex", "lmove", "mset", "msetex",
       "msetnx", "psetex", "rpoplpush", "set", "setbit", "setex"});
  if (std::ranges::contains(kAlsoConstant, command.name)) return kConstantTimeItemsMax;
  if (!command.has(kFast) || !is_bounded(command, 2)) return 0;
  return is_bounded(command, kConstantTimeItemsMax) ? kConstantTimeItemsMax : 2;
}

/// Whether a native operation works on one key, and on no range of its value.
constexpr bool takes_constant_time(KvOp op) {
  using enum KvOp;
  return std::ranges::contains(
      std::array{kPut, kPutTimed, kRead, kRemove, kReadAndRemove, kCompareAndSet, kCompareAndRemove,
                 kIncrement, kAddDecimal, kAppend, kLength, kExpire, kReadAndExpire, kExpiry,
                 kReadBit, kWriteBit},
      op);
}

}  // namespace annulus::statemachine::kv::redis
