// How proxies ask what a replica has removed, and how much of that it has yet to free.
#pragma once

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <span>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::kv {

/// With this flag, the reply of KvOp::kStatus is a KvRemovals. That differs between replicas, so
/// the request is malformed unless it is sent by itself and as kReadOnly.
constexpr std::uint8_t kRemovalsFlag = 2;

struct KvRemovals {
  /// Joins the replies of several workers or partitions.
  void operator+=(const KvRemovals& other) {
    *this = {origin + other.origin, expired + other.expired, evicted + other.evicted,
             expired_fields + other.expired_fields,
             std::max(unfreed_bytes.get(), other.unfreed_bytes.get())};
  }

  /// Replicas count from their start. Two replies can be compared only if they agree in this.
  u64le origin;
  u64le expired;
  u64le evicted;
  u64le expired_fields;
  u64le unfreed_bytes;  // of the whole replica; see kv_garbage.h
};

}  // namespace annulus::statemachine::kv
