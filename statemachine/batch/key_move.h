// How tag rules change while several groups of replicas hold the keys. A client orders a fence,
// reads the keys that leave each group, orders them in chunks, and commits. Whether a step succeeds
// depends only on the order, so all groups agree. See docs/internals/tag-rules.md.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "consensus/membership/partitions.h"
#include "statemachine/batch/tagged_service.h"

namespace annulus::statemachine {

/// Every replica keeps the keys that change their group in memory until the commit.
constexpr std::uint32_t kCarriedBytesMax = 128U << 20U;
constexpr std::uint32_t kMoveChunkBytesMax = 60'000;
constexpr std::uint32_t kFenceTimeoutMsMax = 60'000;

/// The body of the actions from TagRuleAction::kFence on, which explain its fields.
struct KeyMoveStep {
  TagRuleCommand head;
  u64le change{};  // The client chooses this id at random. It is not 0.
  u32le offset{};
  u32le amount{};
};
static_assert(sizeof(KeyMoveStep) == 24);

/// What leaves one group.
struct KeyMoveSummary {
  u64le bytes{};  // of the encoded keys; above kCarriedBytesMax it is only an estimate
  u64le room{};   // the memory that the group has free without them
  std::array<u64le, consensus::kSlices> weights{};  // the memory that they need in each slice
  u64le slice_next{};                               // where the next group begins
};

/// One group's part in a change of the rules. It is valid while the service executes no write.
class KeyMove {
 public:
  virtual ~KeyMove() = default;

  virtual KeyMoveSummary summary() const = 0;
  /// The encoded keys that leave the group. They are equal on all of its replicas.
  virtual std::span<const std::byte> leaving() const = 0;
  /// Applies the rules, drops the keys that leave, and takes the group's keys from `carried`, which
  /// joins leaving() of all groups. If that is malformed, every group returns false unchanged.
  virtual bool commit(std::span<const std::byte> carried) = 0;
};

}  // namespace annulus::statemachine
