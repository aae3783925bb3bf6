#include "services/kv/table/kv_segment_store.h"

#include <algorithm>
#include <string>

#include "services/kv/kv_key_space.h"
#include "services/kv/kv_pieces.h"
#include "services/kv/table/kv_directory.h"
#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine::kv {

namespace {
/// Most segments of entries that weigh at most `limit`. A quarter full on average; less where
/// ranges cannot merge (siblings, see split()); blocks over 2 KiB are up to an eighth longer than
/// what they hold; and each class may have one that is nearly empty, and three more while it
/// splits or merges. Of segments with pieces, a fifth is in use at least. One has the clock, and
/// each class may have a watch table. The factor also covers with_headroom(): 4 x 9/8 x 7/5 for
/// entries, 5 x 7/5 for pieces, and 3 x 4/3 x 7/5 for pages, of which a class may have three more
/// segments. A merge of two full groups needs twice that, which costs only address space until it
/// happens.
std::uint32_t segments_max(std::uint64_t limit) {
  const std::uint64_t count = 7 * (2 * limit) / kSegmentBytes + 8 * kKeyClasses + 1;
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(count, (1U << kPlaceIdBits) - 1));
}
}  // namespace

KvSegmentStore::KvSegmentStore(std::uint8_t service, std::uint64_t reserved_bytes)
    : SegmentStore(service, kSegmentBytes, segments_max(reserved_bytes), kGapBytes),
      first_(at(SegmentId{0})),
      reserved_bytes_(reserved_bytes),
      checked_(count_max()) {}

SegmentId KvSegmentStore::allocate(std::uint32_t key_class) {
  const std::optional<SegmentId> id = create(key_class);
  // The real need is not known yet, but it is well above what was reserved.
  if (!id) exit_for_lack_of_memory("kv", reserved_bytes_, 2 * reserved_bytes_);
  summary(*id).reset();  // A load that failed may have left it set.
  return *id;
}

Status KvSegmentStore::check(SegmentId id, const KvPlacement& placement) {
  if (header(id).key_class >= kKeyClasses || !sound_segment(at(id), placement)) return damaged(id);
  // No state within the limit fills the store, and the next segment could not be installed.
  if (count() == count_max()) return too_little_memory();
  Summary& sum = summary(id).emplace(Summary{});
  if (get(id).kind != KvSegmentKind::kEntries) return {};
  const KvSegment& segment = get(id);
  sum.flushed_weight = segment.has_flush_marks() ? 1 : 0;
  segment.for_each([&](const KvEntry& entry, std::uint16_t) {
    sum.pieces += entry.pieces();
    sum.has_other_spaces |= space_of(as_text(entry.key_span())) != 0;
    sum.has_field_times |= entry.has_field_times();
    sum.trees += entry.tree() != nullptr ? 1 : 0;
    if (segment.is_flushed(entry)) {
      sum.flushed_weight += entry_weight(entry);
      return;
    }
    sum.hash.add(entry.hash);
    sum.weight += entry_weight(entry);
    ++sum.entries;
    if (!entry.expires()) return;
    ++sum.expiring;
    sum.expiring_weight += entry_weight(entry);
  });
  return {};
}

Error KvSegmentStore::damaged(SegmentId id) const {
  return Error{"key-value segment " + std::to_string(static_cast<std::uint32_t>(id)) +
               " of class " + std::to_string(header(id).key_class) + " is damaged"};
}

Error KvSegmentStore::too_little_memory() {
  return Error{"the key-value store holds more than this replica's memory_mb: raise that setting"};
}

}  // namespace annulus::statemachine::kv
