// How proxies ask for the numbers of expired and evicted keys.
#pragma once

#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv {

/// With this flag, the reply of KvOp::kStatus is a KvRemovals. That differs between replicas, so
/// the request is malformed unless it is sent by itself and as kReadOnly.
constexpr std::uint8_t kRemovalsFlag = 1;

/// The replies of several workers or partitions add up.
struct KvRemovals {
  void operator+=(const KvRemovals& other) {
    *this = {origin + other.origin, expired + other.expired, evicted + other.evicted};
  }

  /// Replicas count from their start. Two replies can be compared only if they agree in this.
  u64le origin;
  u64le expired;
  u64le evicted;
};

}  // namespace annulus::statemachine::kv
