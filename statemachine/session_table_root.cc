// The session table's root segment: how many sessions were ever opened, and of which partitions the
// replica's state is.
#include "statemachine/session_table.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kRootBytes = sizeof(SegmentHeader) + sizeof(SessionRoot);
constexpr std::uint32_t kDividedRootBytes = kRootBytes + sizeof(HeldPartitions);

}  // namespace

SessionTable::Held SessionTable::held_in(std::span<const std::byte> segment) {
  const auto& header = *reinterpret_cast<const SegmentHeader*>(segment.data());
  if (segment.size() != kDividedRootBytes || header.key_class != kSessionRootClass) {
    return {consensus::kAllPartitions};
  }
  const auto& held = *reinterpret_cast<const HeldPartitions*>(&segment[kRootBytes]);
  return {consensus::PartitionMask{held.partitions.get()}, consensus::Instance{held.since.get()}};
}

std::uint64_t SessionTable::hash_root() const {
  const std::uint64_t hash = mix(root().opened, ~root().opened);
  const Held now = held();
  if (now.partitions == consensus::kAllPartitions) return hash;
  return mix(hash, mix(raw(now.partitions), raw(now.since)));
}

Status SessionTable::adopt_root(SegmentId segment) {
  const std::span<const std::byte> bytes = store_.bytes(segment);
  if (have_root_ || (bytes.size() != kRootBytes && !is_run(held_in(bytes).partitions))) {
    return Error{"session segments: the root segment is there twice or has a wrong length"};
  }
  have_root_ = true;
  root_ = segment;
  class_hashes_[kSessionRootClass].add(hash_root());
  return {};
}

void SessionTable::narrow(consensus::PartitionMask before, const Held& held) {
  class_hashes_[kSessionRootClass].remove(hash_root());
  store_.header(root_).used_bytes = kDividedRootBytes;
  *reinterpret_cast<HeldPartitions*>(store_.at(root_) + kRootBytes) = {raw(held.partitions),
                                                                       raw(held.since)};
  class_hashes_[kSessionRootClass].add(hash_root());
  if (DEFECT(kOldAnswerDivided)) return;
  for (SessionRecord* const record : records_) {
    for (std::uint32_t i = 0; record != nullptr && i < record->window; ++i) {
      WindowEntry& entry = entry_of(*record, i);
      if (!answered(state_of(entry)) || entry.partitions() != 0) continue;
      ContentHash& hash = class_hashes_[class_of(record->id)];
      hash.remove(entry.hash);
      entry.set_partitions(pack_run(before));
      entry.hash = hash_entry(record->id, entry);
      hash.add(entry.hash);
    }
  }
}

}  // namespace annulus::statemachine
