// The mask of a batch whose client collects the answers of all groups of replicas. Every group
// admits all writes of such a batch to their sessions, executes those of its own key classes, and
// skips the others in silence. So a session keeps its order over all keys.
//
// Bits 0 to 15 are partitions, as in any mask. They are all set unless the batch only reads. Bits
// 16 to 31 name further repliers beside BatchHeader::replier, bits 32 to 47 are the version of the
// tag rules that the client has used, and the rest is a mark. An undivided replica of an earlier
// release takes it as an ordinary mask.
#pragma once

#include <cstdint>

#include "consensus/membership/partitions.h"
#include "consensus/wire/messages.h"

namespace annulus::statemachine {

constexpr std::uint64_t kStreamMark = 0x1d17;
static_assert(consensus::kPartitionsMax == 16 && consensus::kLearnersMax == 16);

/// `repliers` has a bit for each learner's index.
constexpr consensus::PartitionMask stream_mask(consensus::PartitionMask partitions,
                                               std::uint16_t repliers,
                                               std::uint16_t tag_rules = 0) {
  return consensus::PartitionMask{kStreamMark << 48U | std::uint64_t{tag_rules} << 32U |
                                  std::uint64_t{repliers} << 16U |
                                  (raw(partitions) & raw(consensus::kAllSlices))};
}

constexpr bool is_stream_mask(consensus::PartitionMask mask) {
  return raw(mask) >> 48U == kStreamMark;
}

constexpr std::uint16_t tag_rules_version_of(consensus::PartitionMask stream) {
  return static_cast<std::uint16_t>(raw(stream) >> 32U);
}

constexpr bool names_replier(consensus::PartitionMask mask, std::uint16_t replica) {
  return is_stream_mask(mask) && replica < consensus::kLearnersMax &&
         (raw(mask) >> (16U + replica) & 1U) != 0;
}

}  // namespace annulus::statemachine
