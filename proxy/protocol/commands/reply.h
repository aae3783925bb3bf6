// From the cluster's answer to a Redis reply.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string_view>

#include "proxy/protocol/commands/reply_shape.h"
#include "proxy/protocol/resp/resp_writer.h"
#include "proxy/protocol/users/user.h"
#include "statemachine/batch.h"

namespace annulus::proxy {

/// Writes the reply of one command; not for ReplyShape::kTransaction.
void render_reply(ReplyShape shape, statemachine::CommandStatus status,
                  std::span<const std::byte> reply, RespWriter& writer);

/// What depends on keys of several partitions, as Redis Cluster's clients know it.
constexpr std::string_view kCrossSlot =
    "CROSSSLOT Keys in request don't hash to the same slot: names with the same {tag} do";

/// The error text of a status that no shape has a better answer for.
std::string_view error_text(statemachine::CommandStatus status);

/// Takes the note of a refusal off the reply of a script, if it has one.
inline std::optional<acl::Refusal> take_refusal(ReplyShape shape,
                                                std::span<const std::byte>& reply) {
  std::string_view text = statemachine::kv::as_text(reply);
  if (shape != ReplyShape::kResp || !text.starts_with(acl::kNoteMark)) return std::nullopt;
  const std::optional<acl::Refusal> refusal = acl::take_note(text);
  reply = statemachine::kv::as_bytes(text);
  return refusal;
}

}  // namespace annulus::proxy
