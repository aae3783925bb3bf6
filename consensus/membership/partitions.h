// Which replicas hold which partitions of a divided state, and how partitions move. Replicas that
// hold the same are a group. A split makes two groups of one, and nothing stops for it:
//
// 1. Who is to take partitions over joins their group like any replica: it fetches a copy of the
//    state, and executes all that comes later.
// 2. A change of members (kMove) says what each of the group is to keep. From there on logs are
//    kept for either side by itself (log_retention.h). Any other change of replicas calls the move
//    off.
// 3. Once all of the group have the state, and where there are logs have it on their disks, the
//    coordinator makes what they keep their partitions (kMoved). Clients turn to those replicas.
// 4. Replicas hear of members at different places in the order, so they agree on one more value,
//    at whose instance each lets go of what is not its own
//    (statemachine/execution/sequencer/division.h).
//
// A merge makes one group of two neighbours, the givers and the takers:
//
// 1. A change of members (kMove) names the two groups. It cannot be cancelled. Clients turn to the
//    takers.
// 2. The replicas agree on a value with kMergeMask. From its instance on the givers execute no
//    command, so each of their later checkpoints has the state as of that instance.
// 3. At the same instance each taker adds the givers' sessions to its own, and goes on with the
//    commands of both groups while it loads the givers' key classes
//    (recovery/loader/group_merger.h).
// 4. Once every taker reports that it has all of that, on its disk if it has one, the coordinator
//    removes the givers (kMoved).
#pragma once

#include <atomic>
#include <bit>
#include <cstdint>

#include "consensus/ring.h"

namespace annulus::consensus {

/// It marks the value of a merge, and concerns every replica as kAllPartitions does. A learner is
/// ahead of its replica, and has to know that other partitions may concern it after such a value.
constexpr PartitionMask kMergeMask{raw(kAllPartitions) >> 1U};

/// Such a cluster has this many fixed partitions once it is split. They are called slices. Its
/// replicas have kAllPartitions until then.
constexpr std::uint32_t kSlices = kPartitionsMax;
constexpr PartitionMask kAllSlices = first_partitions(kSlices);

/// Whether these are partitions that follow on each other, one at least.
constexpr bool is_run(PartitionMask partitions) {
  const std::uint64_t bits = raw(partitions);
  return bits != 0 && contains(first_partitions(kPartitionsMax), partitions) &&
         std::has_single_bit((bits >> std::countr_zero(bits)) + 1);
}

/// Such a run in one byte, which is never 0.
constexpr std::uint8_t pack_run(PartitionMask run) {
  return static_cast<std::uint8_t>(std::countr_zero(raw(run)) * kPartitionsMax +
                                   std::popcount(raw(run)));
}
/// Of 0: all.
constexpr PartitionMask unpack_run(std::uint8_t packed) {
  if (packed == 0) return kAllPartitions;
  const std::uint32_t index = packed - 1u;
  return PartitionMask{raw(first_partitions(index % kPartitionsMax + 1)) << index / kPartitionsMax};
}

/// Bit p: one group ends or begins between partitions p - 1 and p, and no replica holds both.
inline std::uint16_t borders_of(const Configuration& configuration) {
  std::uint64_t ends = 0;
  std::uint64_t within = 0;
  for (const LearnerMember& each : configuration.learners) {
    const std::uint64_t bits = raw(each.partitions);
    ends |= bits ^ bits << 1;
    within |= bits & bits << 1;
  }
  return static_cast<std::uint16_t>(ends & ~within);
}

/// The partitions that clients ask a replica for. During a split or a merge, these are the ones
/// that it will be left with.
inline PartitionMask served_by(const Configuration& configuration, std::size_t learner) {
  if (learner >= configuration.learners.size()) return {};
  return configuration.merge.outcome_for(configuration.learners[learner].side());
}

/// What a replica's network stage and its worker tell each other of partitions.
class PartitionBoard {
 public:
  /// By the members, as the cluster has them; `own` is empty until the network stage has heard.
  struct Assigned {
    PartitionMask own{};
    std::uint16_t borders = 0;
    GroupMerge merge = {};
  };
  void assign(const Assigned& assigned) {
    const GroupMerge& merge = assigned.merge;
    const std::uint64_t groups =
        merge.is_under_way() ? pack_run(merge.givers) << 8U | pack_run(merge.takers) : 0;
    store(assigned_, assigned.own,
          groups << 32U | std::uint64_t{merge.number} << 16U | assigned.borders);
  }
  Assigned assigned() const {
    const std::uint64_t word = assigned_.load(std::memory_order_relaxed);
    Assigned result{mask_of(word),
                    static_cast<std::uint16_t>(word >> 16U),
                    {static_cast<std::uint16_t>(word >> 32U)}};
    if (word >> 48U == 0) return result;
    result.merge.givers = unpack_run(static_cast<std::uint8_t>(word >> 56U));
    result.merge.takers = unpack_run(static_cast<std::uint8_t>(word >> 48U));
    return result;
  }

  /// By the worker's state: from `since` up to the next merge, no value concerns it but those of
  /// `partitions`.
  struct Held {
    PartitionMask partitions{};
    Instance since{};
  };
  void hold(const Held& held) { store(held_, held.partitions, raw(held.since)); }
  Held held() const {
    const std::uint64_t word = held_.load(std::memory_order_relaxed);
    return {mask_of(word), Instance{word >> kPartitionsMax}};
  }

  /// What the worker's state has been through. It is set after hold(), whose `since` is then at or
  /// after the last of these merges.
  void set_merges(const MergeStanding& merges) { merges_.store(merges, std::memory_order_release); }
  MergeStanding merges() const { return merges_.load(std::memory_order_acquire); }

 private:
  static PartitionMask mask_of(std::uint64_t word) {
    return PartitionMask{word & raw(first_partitions(kPartitionsMax))};
  }
  static void store(std::atomic<std::uint64_t>& word, PartitionMask mask, std::uint64_t rest) {
    word.store(rest << kPartitionsMax | raw(mask_of(raw(mask))), std::memory_order_relaxed);
  }

  // Each word says all by itself: nothing is published through it.
  std::atomic<std::uint64_t> assigned_{0};
  std::atomic<std::uint64_t> held_{0};
  std::atomic<MergeStanding> merges_{};
};

}  // namespace annulus::consensus
