#include "consensus/wire/assembly.h"

#include "dataplane/hash.h"

namespace annulus::consensus {

AssemblyOutcome Assembly::add(const Value& value, const Fragment& fragment,
                              const dataplane::Slice& payload, std::uint64_t payload_hash,
                              dataplane::BufferPool& pool) {
  if (!started_) start(value);
  if (value != value_) return AssemblyOutcome::kMismatch;
  if (complete()) return AssemblyOutcome::kDuplicate;
  if (fragment.count == 1) {
    if (payload_hash != value.content_hash) return AssemblyOutcome::kBadContent;
    set(value_, payload);
    return AssemblyOutcome::kComplete;
  }
  if (fragments_.count() == 0) {
    if (value.bytes > pool.capacity()) return AssemblyOutcome::kNoMemory;
    bytes_ = pool.allocate();
    if (!bytes_) return AssemblyOutcome::kNoMemory;
    bytes_.truncate(value.bytes);
    fragments_ = {fragment.count, fragment.bytes};
  }
  if (!fragments_.is_cut_as(fragment.count, fragment.bytes)) return AssemblyOutcome::kMismatch;
  if (!fragments_.awaits(fragment.index)) return AssemblyOutcome::kDuplicate;
  fragments_.add(fragment.index, payload.bytes(), bytes_.mutable_data());
  if (!complete()) return AssemblyOutcome::kPartial;
  if (dataplane::hash_bytes(bytes_.bytes()) != value.content_hash) {
    start(value_);
    return AssemblyOutcome::kBadContent;
  }
  return AssemblyOutcome::kComplete;
}

}  // namespace annulus::consensus
