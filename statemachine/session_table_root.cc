// The session table's root segment: how many sessions were ever opened, of which partitions the
// replica's state is, and the services' memory limits.
#include <algorithm>

#include "dataplane/hash.h"
#include "statemachine/session_table.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kRootBytes = sizeof(SegmentHeader) + sizeof(SessionRoot);
constexpr std::uint32_t kDividedRootBytes = kRootBytes + sizeof(HeldPartitions);

}  // namespace

SessionTable::Held SessionTable::held_in(std::span<const std::byte> segment) {
  const auto& header = *reinterpret_cast<const SegmentHeader*>(segment.data());
  if (segment.size() < kDividedRootBytes || header.key_class != kSessionRootClass) {
    return {consensus::kAllPartitions};
  }
  const auto& held = *reinterpret_cast<const HeldPartitions*>(&segment[kRootBytes]);
  return {consensus::PartitionMask{held.partitions.get()}, consensus::Instance{held.since.get()}};
}

std::uint64_t SessionTable::hash_root() const {
  std::uint64_t hash = mix(root().opened, ~root().opened);
  if (!limits().empty()) hash = dataplane::hash_bytes(std::as_bytes(limits()), hash);
  const Held now = held();
  if (now.partitions == consensus::kAllPartitions) return hash;
  return mix(hash, mix(raw(now.partitions), raw(now.since)));
}

Status SessionTable::adopt_root(SegmentId segment) {
  const std::span<const std::byte> bytes = store_.bytes(segment);
  const consensus::PartitionMask partitions = held_in(bytes).partitions;
  const bool has_limits = bytes.size() > kDividedRootBytes;
  const std::size_t limit_bytes = has_limits ? bytes.size() - kDividedRootBytes : 0;
  const bool sound = limit_bytes % sizeof(LimitEntry) == 0 &&
                     limit_bytes <= kLimitEntriesMax * sizeof(LimitEntry) &&
                     (bytes.size() == kRootBytes || is_run(partitions) ||
                      (has_limits && partitions == consensus::kAllPartitions));
  if (have_root_ || !sound) {
    return Error{"session segments: the root segment is there twice or has a wrong length"};
  }
  have_root_ = true;
  root_ = segment;
  class_hashes_[kSessionRootClass].add(hash_root());
  return {};
}

std::span<const LimitEntry> SessionTable::limits() const {
  const std::span<const std::byte> bytes = store_.bytes(root_);
  if (bytes.size() <= kDividedRootBytes) return {};
  return {reinterpret_cast<const LimitEntry*>(&bytes[kDividedRootBytes]),
          (bytes.size() - kDividedRootBytes) / sizeof(LimitEntry)};
}

void SessionTable::set_limits(std::span<const LimitEntry> entries) {
  CHECK(entries.size() <= kLimitEntriesMax);
  class_hashes_[kSessionRootClass].remove(hash_root());
  const Held before = held();
  std::byte* const bytes = store_.at(root_);
  *reinterpret_cast<HeldPartitions*>(bytes + kRootBytes) = {raw(before.partitions),
                                                            raw(before.since)};
  std::ranges::copy(std::as_bytes(entries), bytes + kDividedRootBytes);
  const bool bare = entries.empty() && before.partitions == consensus::kAllPartitions;
  store_.header(root_).used_bytes =
      bare ? kRootBytes : kDividedRootBytes + static_cast<std::uint32_t>(entries.size_bytes());
  class_hashes_[kSessionRootClass].add(hash_root());
}

void SessionTable::narrow(consensus::PartitionMask before, const Held& held) {
  class_hashes_[kSessionRootClass].remove(hash_root());
  if (limits().empty()) store_.header(root_).used_bytes = kDividedRootBytes;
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
