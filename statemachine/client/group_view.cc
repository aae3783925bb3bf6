#include "statemachine/client/group_view.h"

#include <algorithm>
#include <bit>

#include "consensus/membership/partitions.h"

namespace annulus::statemachine {

using consensus::PartitionMask;

bool GroupView::is_needed_for(const ClientOptions& options) {
  return options.map != nullptr && options.map->partitions() > 1 &&
         options.partitions == consensus::kAllPartitions && !options.client_server;
}

GroupView::GroupView(const ClientOptions& options, const consensus::Configuration& configuration)
    : options_(options),
      configuration_(configuration),
      all_(first_partitions(is_needed_for(options) ? options.map->partitions() : 0)) {
  on_configuration();
}

void GroupView::on_configuration() {
  if (all_ == PartitionMask{}) return;
  // A group starts wherever the partitions of some replica begin or end.
  std::uint64_t starts = 1;
  for (std::size_t i = 0; i < configuration_.learners.size(); ++i) {
    const std::uint64_t served = raw(served_by(configuration_, i));
    starts |= served ^ served << 1U;
  }
  starts_ = PartitionMask{starts & raw(all_)};
  heard_starts_ &= starts;
  groups_.clear();
  for (std::uint64_t left = raw(starts_); left != 0;) {
    const int first = std::countr_zero(left);
    left &= left - 1;
    const int end = std::countr_zero(left | ~raw(all_));
    groups_.push_back(PartitionMask{raw(first_partitions(end - first)) << first});
    std::fill(group_of_.begin() + first, group_of_.begin() + end, groups_.back());
  }
  carries_reads_ = is_divided() || configuration_.merge.is_under_way();
  if (!is_divided()) on_heard(all_);
}

bool GroupView::is_changing() const {
  return configuration_.merge.is_under_way() ||
         std::ranges::any_of(configuration_.learners, &consensus::LearnerMember::moves);
}

std::uint16_t GroupView::replicas_of(PartitionMask partitions) const {
  std::uint32_t replicas = 0;
  for (std::size_t i = 0; i < configuration_.learners.size(); ++i) {
    const PartitionMask held = configuration_.learners[i].partitions;
    if (intersects(held, partitions) || intersects(served_by(configuration_, i), partitions))
      replicas |= 1U << i;
  }
  return static_cast<std::uint16_t>(replicas);
}

std::uint32_t GroupView::place_of(std::uint8_t service, std::span<const std::byte> body) const {
  if (!is_divided()) return 0;
  const PartitionNeeds needs = options_.map->layout().needs(service, body);
  const int first = std::countr_zero(raw(needs.partitions));
  const PartitionMask group = group_of_[first];
  if (contains(group, needs.partitions)) return std::countr_zero(raw(group));
  return needs.are_dependent ? PartitionMap::kNowhere : PartitionMap::kSeveral;
}

PartitionMask GroupView::needs(std::uint32_t place, std::uint8_t service,
                               std::span<const std::byte> body) const {
  if (place >= PartitionMap::answered_by(0)) return PartitionMask{1U << place % kPartitionsMax};
  return PartitionMask{raw(options_.map->layout().needs(service, body).partitions) & raw(all_)};
}

void GroupView::on_asked(PartitionMask partitions, Nanos now) {
  for (std::uint64_t left = raw(partitions) & ~asked_; left != 0; left &= left - 1) {
    asked_at_[std::countr_zero(left)] = now;
  }
  asked_ |= raw(partitions);
}

PartitionMask GroupView::find_newly_down(bool was_paused, Nanos now) {
  // The timers start again after the client was paused, because it could hear nobody meanwhile.
  if (was_paused) asked_at_.fill(now);
  const std::uint64_t before = down_;
  for (std::uint64_t left = asked_ & ~down_; left != 0; left &= left - 1) {
    const int partition = std::countr_zero(left);
    if (now - asked_at_[partition] >= options_.deadline / 10 * 9)
      down_ |= raw(group_of_[partition]);
  }
  return PartitionMask{down_ & ~before};
}

}  // namespace annulus::statemachine
