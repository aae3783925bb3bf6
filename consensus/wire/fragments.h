// How clients send a value: in frames, each of which stands alone. For the roles behind them.
#pragma once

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
    effects.send_now(to, type, message).attach(value, bytes, fragment);
  }
}

}  // namespace annulus::consensus
