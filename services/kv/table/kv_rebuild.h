// Rebuilds what a table keeps beside its segments, after those were installed from a disk or a
// peer.
#pragma once

#include <cstdint>
#include <span>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

/// Rebuilds the whole table, and checks the segments that KvSegmentStore::check() has not seen.
/// Sets `weight` to that of all entries.
Status rebuild_table(KvTable& table, std::int64_t& weight);
/// Builds an empty key class from checked segments, and adds the weight of its entries to `weight`.
Status adopt_class(KvTable& table, std::uint32_t key_class, std::span<const SegmentId> ids,
                   std::int64_t& weight);
/// Replaces a key class whose previous segments have been destroyed. Other threads may use other
/// classes meanwhile.
Status replace_class(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                     std::span<const SegmentId> ids, const KvClassClock& clock,
                     const KvSharedCounts& counts);

}  // namespace annulus::statemachine::kv
