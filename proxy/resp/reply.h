// From the cluster's answer to a Redis reply.
#pragma once

#include <cstddef>
#include <span>
#include <string_view>

#include "proxy/commands/request.h"
#include "proxy/resp/resp_writer.h"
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

}  // namespace annulus::proxy
