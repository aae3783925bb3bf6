#include "consensus/standby/recent_values.h"

#include "dataplane/hash.h"

namespace annulus::consensus {

void RecentValues::add(Instance instance, const Value& value, const Fragment& fragment,
                       std::span<const std::byte> payload) {
  if (has(instance)) return;
  Entry& entry = entries_[raw(instance) % kInstances];
  if (!is_intact(entry, instance) || entry.value != value ||
      !entry.fragments.is_cut_as(fragment.count, fragment.bytes)) {
    if (end_ % kBytes + value.bytes > kBytes) end_ += kBytes - end_ % kBytes;
    entry = {instance, value, end_, {fragment.count, fragment.bytes}};
    end_ += value.bytes;
  }
  if (value.noop()) return entry.fragments.finish();
  if (!entry.fragments.awaits(fragment.index)) return;
  std::byte* const bytes = bytes_.data() + entry.offset % kBytes;
  entry.fragments.add(fragment.index, payload, bytes);
  if (has(instance) && dataplane::hash_bytes({bytes, value.bytes}) != value.content_hash) {
    entry = {};
  }
}

bool RecentValues::copy(LogValue& read, dataplane::BufferPool& pool) const {
  CHECK(has(read.wanted.instance));
  const Entry& entry = entries_[raw(read.wanted.instance) % kInstances];
  read.value = entry.value;
  if (entry.value.noop()) return true;
  read.bytes = pool.allocate();
  if (!read.bytes) return false;
  read.bytes.truncate(entry.value.bytes);
  std::memcpy(read.bytes.mutable_data(), bytes_.data() + entry.offset % kBytes, entry.value.bytes);
  return true;
}

}  // namespace annulus::consensus
