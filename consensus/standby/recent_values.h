// The decided values that a standby has received lately, of all partitions. They are copied into a
// ring of bytes, so a long round trip holds none of the transport's buffers. The newest overwrite
// the oldest. The Follower owns it.
#pragma once

#include <vector>

#include "consensus/wire/pieces.h"
#include "consensus/wire/port.h"
#include "dataplane/mapping.h"

namespace annulus::consensus {

class RecentValues {
 public:
  static constexpr std::uint64_t kBytes = 64U << 20U;
  static constexpr std::uint64_t kInstances = 1U << 17U;

  /// Takes a validated fragment.
  void add(Instance instance, const Value& value, const Fragment& fragment,
           std::span<const std::byte> payload);
  bool has(Instance instance) const {
    const Entry& entry = entries_[raw(instance) % kInstances];
    return is_intact(entry, instance) && entry.fragments.complete();
  }
  /// Copies a value that it has() into a buffer of `pool`. Returns false if there is none.
  bool copy(LogValue& read, dataplane::BufferPool& pool) const;

 private:
  struct Entry {
    Instance instance{};
    Value value;
    std::uint64_t offset = 0;  // It counts all bytes since the start.
    PieceJoiner<kFragmentsMax> fragments;
  };

  bool is_intact(const Entry& entry, Instance instance) const {
    return entry.instance == instance && end_ - entry.offset <= kBytes;
  }

  dataplane::Mapping bytes_{kBytes};
  std::vector<Entry> entries_ = std::vector<Entry>(kInstances);
  std::uint64_t end_ = 0;
};

}  // namespace annulus::consensus
