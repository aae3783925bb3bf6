// How clients send a value: in frames, each of which stands alone. For the roles behind them.
#pragma once

#include <algorithm>

#include "consensus/effects.h"

namespace annulus::consensus {

/// `message` has a value and a fragment, which are filled in.
template <typename M>
void send_fragments(const Endpoint& to, MessageType type, M message, const Value& value,
                    const Slice& bytes, std::uint32_t fragment_bytes, Effects& effects) {
  message.value = to_wire(value);
  const std::uint32_t count = cut(value.bytes, fragment_bytes, 0).count;
  for (std::uint32_t i = 0; i < count; ++i) {
    const Fragment fragment = cut(value.bytes, fragment_bytes, i);
    message.fragment = to_wire(fragment);
    Outgoing& out = effects.send_now(to, type, message);
    const std::uint32_t offset = fragment.offset();
    out.payload = bytes.part(offset, std::min(fragment.bytes, value.bytes - offset));
    // A value in one piece was hashed when it was made.
    if (count == 1) out.payload_hash = value.content_hash;
  }
}

}  // namespace annulus::consensus
