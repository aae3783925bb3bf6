// How a proxy undoes a blocking pop whose client has left, from feature level 8 on. The pop's reply
// begins with a note of its key's expiry time, and kPutBackCommand takes that time again.
#pragma once

#include <string_view>

#include "services/redis/resp_reader.h"

namespace annulus::statemachine::kv::redis {

class Call;

/// put-back key expiry LEFT|RIGHT element...
/// put-back key expiry SCORED score member...
///
/// It adds the elements like LPUSH, RPUSH or ZADD NX, but may use the headroom of a full store. If
/// the key is absent, it gets the expiry time, unless that is 0, or stays absent if that has
/// passed.
constexpr std::string_view kPutBackCommand = "put-back";

/// A pop calls this before it writes its reply. It writes the note, as an integer, only if the key
/// expires and the sender can wait.
void write_expiry_note(Call& call, std::string_view key);

/// Takes the note off the reply of a blocking pop. Returns its time, or "0" if there is none.
inline std::string_view take_expiry_note(std::string_view& reply) {
  if (!reply.starts_with(':')) return "0";
  return take_resp_item(reply).value_or(RespItem{}).text;
}

}  // namespace annulus::statemachine::kv::redis
