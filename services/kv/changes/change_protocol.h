// What proxies and replicas say to each other about changed keys; see docs/internals/caching.md.
#pragma once

#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv {

/// After a KvOp::kLogChanges, replicas log changes for this long.
constexpr std::uint64_t kChangeLeaseMs = 10'000;
/// Every logged change raises this topic, which no key has (kv_topics.h).
constexpr std::uint64_t kChangesTopic = 0x00c4a9e5d1b7f36b;

/// KvOp::kReadChanges answers any number of these, in no order, each followed by its stored key.
/// Without a key it stands for a flush. Writes that were taken back may be among them.
struct KvChange {
  u64le instance;
  u64le write_id;  // It is 0 unless a client has asked for the change.
  u16le key_bytes;
};
static_assert(sizeof(KvChange) == 18);

/// Returns the argument `last` of KvOp::kReadChanges for a closed range of key classes.
constexpr std::int64_t pack_classes(std::uint32_t first, std::uint32_t last) {
  return first << 8U | last;
}

}  // namespace annulus::statemachine::kv
