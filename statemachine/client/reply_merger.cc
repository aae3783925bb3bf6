#include "statemachine/client/reply_merger.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {

bool ReplyMerger::wants(Place place, consensus::Instance as_of,
                        consensus::PartitionMask partitions) const {
  const auto at = commands_.find(place.key());
  if (at == commands_.end()) return true;
  const Command& command = at->second;
  if (as_of != command.as_of) return as_of > command.as_of;
  // Another replica of the same partitions may have answered.
  return std::ranges::none_of(command.parts, [partitions](const PartitionMap::Part& each) {
    return intersects(each.partitions, partitions);
  });
}

consensus::PartitionMask ReplyMerger::answered(Place place) const {
  const auto at = commands_.find(place.key());
  if (at == commands_.end()) return {};
  std::uint64_t partitions = 0;
  for (const PartitionMap::Part& each : at->second.parts) partitions |= raw(each.partitions);
  return consensus::PartitionMask{partitions};
}

std::optional<PartitionMap::Answer> ReplyMerger::add(
    Place place, std::uint8_t service, std::span<const std::byte> body, consensus::Instance as_of,
    PartitionMap::Part&& part, std::uint32_t reply_bytes_max, consensus::PartitionMask needed) {
  if (!wants(place, as_of, part.partitions)) return {};
  const std::uint64_t all = raw(first_partitions(map_.partitions()));
  part.partitions = consensus::PartitionMask{raw(part.partitions) & all};
  Command& command = commands_[place.key()];
  // Two coordinators may each have ordered the value. Then all answer twice, with writes in
  // between.
  if (as_of != command.as_of) {
    command.parts.clear();
    command.as_of = as_of;
  }
  command.parts.push_back(std::move(part));
  if (!contains(answered(place), consensus::PartitionMask{raw(needed) & all})) return {};
  std::ranges::sort(command.parts, {},
                    [](const PartitionMap::Part& each) { return raw(each.partitions); });
  answered_ = std::move(command);
  commands_.erase(place.key());
  if (std::ranges::count(answered_.parts, kOfferedPart, &PartitionMap::Part::status) != 0) {
    return PartitionMap::Answer{kOfferedPart, {}};
  }
  return merge(answered_, service, body, reply_bytes_max);
}

PartitionMap::Answer ReplyMerger::merge(const Command& command, std::uint8_t service,
                                        std::span<const std::byte> body,
                                        std::uint32_t reply_bytes_max) {
  if (command.body == nullptr) return map_.merge(service, body, command.parts, reply_bytes_max);
  return map_.merge(command.service, {command.body.get(), command.bytes}, command.parts,
                    reply_bytes_max);
}

void ReplyMerger::move(Place from, Place to) {
  const auto at = commands_.find(from.key());
  if (at == commands_.end()) return;
  Command command = std::move(at->second);
  commands_.erase(at);
  if (command.body == nullptr) return;
  command.parts.clear();
  commands_[to.key()] = std::move(command);
}

}  // namespace annulus::statemachine
