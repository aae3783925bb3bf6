// What a client knows about the groups of replicas: which partitions each one serves, and which
// have stopped answering. It follows the members, so it may be ahead of the replicas or behind
// them. That only costs time, because every answer says which partitions it stands for.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::statemachine {

class GroupView {
 public:
  using PartitionMask = consensus::PartitionMask;

  /// Whether a client with these options collects the answers of several groups.
  static bool is_needed_for(const ClientOptions& options);

  /// The arguments outlive it.
  GroupView(const ClientOptions& options, const consensus::Configuration& configuration);
  void on_configuration();

  bool is_divided() const { return groups_.size() > 1; }
  /// The partitions of each group, ascending.
  std::span<const PartitionMask> groups() const { return groups_; }
  /// The first partition of each group.
  PartitionMask starts() const { return starts_; }
  /// Every partition. It is empty unless is_needed_for() the client.
  PartitionMask all() const { return all_; }
  /// Whether a command with this place is answered by one known group.
  bool is_of_one_group(std::uint32_t place) const {
    return !is_divided() || names_partition(place);
  }
  /// The partitions of that group, or else all().
  PartitionMask group_at(std::uint32_t place) const {
    return names_partition(place) ? group_of_[place % kPartitionsMax] : all_;
  }
  /// A bit for each replica that holds some of the partitions.
  std::uint16_t replicas_of(PartitionMask partitions) const;
  /// See Client::place_of().
  std::uint32_t place_of(std::uint8_t service, std::span<const std::byte> body) const;
  /// The partitions whose answers a command needs. It is never empty.
  PartitionMask needs(std::uint32_t place, std::uint8_t service,
                      std::span<const std::byte> body) const;
  /// Whether batches have a stream_mask().
  bool marks_batches() const { return all_ != PartitionMask{}; }
  /// Whether the reads next to a write go into its batch (positioned_batches.h). Once the last
  /// merge has begun, its takers count as the only group, but they lack keys for a while.
  bool carries_reads() const { return carries_reads_; }
  /// Whether a split or a merge is under way.
  bool is_changing() const;
  /// See BatchIndexer::append_index().
  const PartitionLayout* layout_for_index() const {
    return is_divided() ? &options_.map->layout() : nullptr;
  }

  void on_asked(PartitionMask partitions, Nanos now);
  void on_heard(PartitionMask partitions) {
    asked_ &= ~raw(partitions);
    down_ &= ~raw(partitions);
    heard_starts_ |= raw(partitions) & ~(raw(partitions) << 1U);
  }
  bool has_heard_group_at(std::uint32_t partition) const {
    return (heard_starts_ >> partition & 1U) != 0;
  }
  /// Returns the partitions that count as down from now on. They have been silent for nearly the
  /// client's deadline, so the commands that wait behind theirs can still be sent in time.
  PartitionMask find_newly_down(bool was_paused, Nanos now);
  PartitionMask down() const { return PartitionMask{down_}; }
  /// Whether a command of this place needs a group that is down.
  bool is_down(std::uint32_t place) const {
    return down_ != 0 && place != PartitionMap::kAnyGroup && intersects(down(), group_at(place));
  }

 private:
  static bool names_partition(std::uint32_t place) {
    return place < kPartitionsMax || place >= PartitionMap::answered_by(0);
  }

  const ClientOptions& options_;
  const consensus::Configuration& configuration_;
  const PartitionMask all_;
  std::vector<PartitionMask> groups_;
  std::array<PartitionMask, kPartitionsMax> group_of_{};
  PartitionMask starts_ = first_partitions(1);
  std::uint64_t heard_starts_ = 0;
  bool carries_reads_ = false;
  // A bit for each partition that has not been heard since its asked_at_, and for each that is
  // down.
  std::uint64_t asked_ = 0;
  std::uint64_t down_ = 0;
  std::array<Nanos, kPartitionsMax> asked_at_{};
};

}  // namespace annulus::statemachine
