// Translates the BT.* commands into requests of the B-tree service, for the RequestBuilder.
#pragma once

#include <string_view>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/reply_shape.h"
#include "services/btree/btree_codec.h"
#include "services/redis/translation.h"

namespace annulus::proxy {

/// Fills an empty `request` from the command that `translation` has begun. Returns the error for
/// the client, or nothing.
std::string_view translate_btree(redis::Translation& translation,
                                 statemachine::btree::BtreeRequest& request);
ReplyShape btree_reply_shape(statemachine::btree::BtreeOp op);

}  // namespace annulus::proxy
