#include "statemachine/partition_layout.h"

#include <algorithm>
#include <bit>

#include "statemachine/conditional_group.h"

namespace annulus::statemachine {

using consensus::PartitionMask;

PartitionStarts equal_partitions(std::uint32_t key_classes, std::uint32_t partitions) {
  PartitionStarts starts;
  for (std::uint64_t i = 0; i < partitions; ++i) {
    starts.push_back(static_cast<std::uint32_t>(i * key_classes / partitions));
  }
  return starts;
}

KeyClasses classes_of(const PartitionStarts& starts, std::uint32_t key_classes,
                      PartitionMask partitions) {
  const std::uint64_t held =
      raw(partitions) & raw(first_partitions(static_cast<std::uint32_t>(starts.size())));
  if (held == 0) return {1, 0};
  const auto first = static_cast<std::uint32_t>(std::countr_zero(held));
  const auto end = static_cast<std::uint32_t>(std::bit_width(held));
  const std::uint32_t behind = end == starts.size() ? key_classes : starts[end];
  if (behind <= starts[first]) return {1, 0};
  return {starts[first], behind - 1};
}

void PartitionLayout::divide(std::uint8_t id, const OwnedService& service,
                             const PartitionStarts& starts) {
  if (id >= services_.size()) services_.resize(id + 1);
  services_[id] = {&service, starts};
}

KeyClasses PartitionLayout::classes_in(PartitionMask partitions, std::uint8_t service) const {
  if (const OwnedService* const owned = divided(service)) {
    return classes_of(services_[service].starts, owned->key_classes(), partitions);
  }
  return intersects(partitions, first_partitions(1)) ? KeyClasses{} : KeyClasses{1, 0};
}

PartitionNeeds PartitionLayout::needs(std::uint8_t service, std::span<const std::byte> body) const {
  if (service != kSystemService) return needs_of_part({service, body});
  if (body.size() < sizeof(AtomicHead)) return {};
  const auto& head = *reinterpret_cast<const AtomicHead*>(body.data());
  if (SystemCommand{head.kind} != SystemCommand::kAtomic) return {first_partitions(kPartitionsMax)};
  std::vector<AtomicCommand> parts(
      std::min<std::size_t>(head.count, body.size() / sizeof(AtomicPart)));
  std::uint32_t count = 0;
  return parse_atomic(body, parts, count) ? needs(head, parts) : PartitionNeeds{};
}

/// A group does not know where the borders among the others lie. So if one part is dependent, the
/// whole transaction is.
PartitionNeeds PartitionLayout::needs(const AtomicHead& head,
                                      std::span<const AtomicCommand> parts) const {
  if (parts.empty()) return {};
  PartitionNeeds all{{}, conditional(head) && !has_local_conditions(head)};
  for (const AtomicCommand& part : parts) {
    const PartitionNeeds one = needs_of_part(part);
    all.partitions = PartitionMask{raw(all.partitions) | raw(one.partitions)};
    all.are_dependent =
        all.are_dependent || one.are_dependent || (confines_scripts_ && may_need_more(part));
  }
  return all;
}

PartitionNeeds PartitionLayout::needs_of_part(const AtomicCommand& part) const {
  const OwnedService* const owned = divided(part.service);
  if (owned == nullptr) return {};
  const Command command{nullptr, part.body};
  const KeyClasses needed = owned->needs(command);
  const PartitionStarts& starts = services_[part.service].starts;
  const auto bit_of = [&starts](std::uint32_t key_class) {
    return std::uint64_t{1} << (std::ranges::upper_bound(starts, key_class) - starts.begin() - 1);
  };
  const std::uint64_t first = bit_of(needed.first);
  const std::uint64_t last = needed.last <= needed.first ? first : bit_of(needed.last);
  return {PartitionMask{2 * last - first}, first != last && !owned->spreads(command)};
}

/// A script may meet a border while it runs. Its transaction can be undone only within one group.
bool PartitionLayout::may_need_more(const AtomicCommand& part) const {
  const OwnedService* const owned = divided(part.service);
  if (owned == nullptr) return false;
  const Command command{nullptr, part.body};
  Route route;
  owned->route({&command, 1}, {&route, 1});
  return route.first_class != route.last_class && !owned->spreads(command) &&
         !owned->needs(command).has({route.first_class, route.last_class});
}

}  // namespace annulus::statemachine
