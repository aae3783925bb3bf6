// The first message between two nodes, which every wire version understands.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// Who a node is, and the settings that it shares with the others: see version_handshake.h. All
/// wire versions have `magic`, `version` and `type` of the frame header in their places, and the
/// numbers of these two types: so those that understand nothing else of each other still can tell
/// it.
struct Greeting {
  std::uint8_t serves;     // 1: takes part as who it is; 0: has said nothing but this
  std::uint8_t remembers;  // of an answer, 1: who asked took part before, and forgot it
  u16le settings_bytes;
  std::array<std::uint8_t, 12> reserved;
  // char[settings_bytes]: lines of text
};
constexpr std::uint32_t kSettingsBytesMax = 1'024;
static_assert(sizeof(Greeting) + kSettingsBytesMax + dataplane::kEnvelopeBytes <=
              dataplane::kMessageBytesMax);
static_assert(sizeof(dataplane::FrameHeader) + sizeof(Greeting) >= dataplane::kRecognizedBytesMin);

}  // namespace annulus::consensus
