// The queries and batches of reads of which a replica has received only some fragments. When the
// table is full, the one that has waited longest is dropped, and its client asks again.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/wire/assembly.h"

namespace annulus::consensus {

class PendingQueries {
 public:
  static constexpr std::uint32_t kCapacity = 16;

  struct Entry {
    Assembly assembly;
    std::uint64_t used = 0;
  };

  /// The entry that collects the fragments of `value`. The caller clears it once it is complete.
  Entry& find_or_start(const Value& value) {
    Entry* oldest = entries_.data();
    for (Entry& entry : entries_) {
      if (entry.assembly.started() && entry.assembly.value() == value) return touch(entry);
      if (entry.used < oldest->used) oldest = &entry;
    }
    oldest->assembly.start(value);
    return touch(*oldest);
  }

 private:
  Entry& touch(Entry& entry) {
    entry.used = ++uses_;
    return entry;
  }

  std::array<Entry, kCapacity> entries_;
  std::uint64_t uses_ = 0;
};

}  // namespace annulus::consensus
