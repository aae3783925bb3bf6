// The messages of a state transfer. A replica whose next value the acceptors have trimmed loads its
// state from the stores of other replicas, which it reads by byte range.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

struct StateAsk {
  /// The asker must not execute the tails of a program's own services, so it wants images of them.
  static constexpr std::uint64_t kWantsImages = std::uint64_t{1} << 63U;

  u64le from;
};
enum class StateOffer : std::uint8_t {
  kHere = 1,     // the rest of the manifest says what
  kWait = 2,     // ask again soon: it is being made
  kNone = 3,     // the sender has no root, and cannot make one
  kExpired = 4,  // the answer to a pull whose lease has ended
};
struct StateManifest {
  u64le lease;
  u64le instance;
  u64le order_bytes;
  std::array<std::byte, 48> index;  // the root's; see recovery/store/store_format.h
  u32le chunk_bytes;                // of all chunks of a pull but the last
  std::uint8_t offer;
  std::array<std::uint8_t, 3> reserved;
};
struct StatePull {
  u64le lease;
  u64le token;  // is repeated by the chunks
  u64le offset;
  u32le bytes;
  u32le chunks;  // a bit for each one that is wanted
};
struct StateChunk {
  u64le token;
  u32le index;
  u32le bytes;  // 0: the disk cannot be read there
};
constexpr std::uint32_t kStateChunkBytesMax = 65'536;
constexpr std::uint64_t kStatePullChunksMax = 32;
constexpr std::uint64_t kStatePullBytesMax = 256U << 10U;
static_assert(sizeof(StateChunk) <= kFragmentMessageBytesMax);

}  // namespace annulus::consensus
