// Replies of the key-value service, as its executor writes them.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>

#include "services/kv/kv_codec.h"
#include "services/kv/kv_pieces.h"
#include "statemachine/service.h"

namespace annulus::statemachine::kv {

/// Answers with `bytes`.
inline void answer(Replies& replies, CommandStatus status, Bytes bytes) {
  const std::span<std::byte> room = replies.reserve(static_cast<std::uint32_t>(bytes.size()));
  std::ranges::copy(bytes, room.begin());
  replies.done(status, static_cast<std::uint32_t>(bytes.size()));
}

/// Answers with `count` bytes of a value from `first` on, or kTooLarge if no reply holds them.
inline bool answer(Replies& replies, CommandStatus status, const KvValue& value,
                   std::uint32_t first, std::uint32_t count) {
  const std::span<std::byte> room = replies.reserve(count);
  if (room.size() < count) {
    replies.done(CommandStatus::kTooLarge);
    return false;
  }
  value.copy(first, room);
  replies.done(status, count);
  return true;
}

inline void answer_integer(Replies& replies, std::uint64_t value) {
  const u64le wire = value;
  answer(replies, CommandStatus::kOk, std::as_bytes(std::span{&wire, 1}));
}

inline void answer_refusal(Replies& replies, KvRefusal why) {
  const auto byte = static_cast<std::byte>(why);
  answer(replies, CommandStatus::kRefused, {&byte, 1});
}

/// Answers with one of the structs of kv_codec.h.
template <typename Reply>
void answer_with(Replies& replies, const Reply& reply) {
  answer(replies, CommandStatus::kOk, std::as_bytes(std::span{&reply, 1}));
}

}  // namespace annulus::statemachine::kv
