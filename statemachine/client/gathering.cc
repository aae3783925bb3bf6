#include "statemachine/client/gathering.h"

#include <algorithm>
#include <utility>

#include "dataplane/defect.h"

namespace annulus::statemachine {

std::optional<PartitionMap::Answer> Gathering::add(Place place, std::uint8_t service,
                                                   std::span<const std::byte> body,
                                                   consensus::Instance as_of,
                                                   PartitionMap::Part&& part) {
  const std::uint64_t all = raw(first_partitions(map_.partitions()));
  part.partitions = consensus::PartitionMask{raw(part.partitions) & all};
  Command& command = commands_[place.key()];
  // Two coordinators may each have ordered the value. Then all answer twice, with writes in
  // between.
  if (as_of != command.as_of && !DEFECT(kMergeOfTwoInstances)) {
    if (as_of < command.as_of) return {};
    command.parts.clear();
    command.as_of = as_of;
  }
  std::uint64_t answered = 0;
  for (const PartitionMap::Part& each : command.parts) answered |= raw(each.partitions);
  if ((answered & raw(part.partitions)) != 0) return {};  // another replica has said it
  answered |= raw(part.partitions);
  command.parts.push_back(std::move(part));
  if (answered != all) return {};
  std::ranges::sort(command.parts, {},
                    [](const PartitionMap::Part& each) { return raw(each.partitions); });
  answered_ = std::move(command);
  commands_.erase(place.key());
  if (answered_.body == nullptr) return map_.merge(service, body, answered_.parts);
  return map_.merge(answered_.service, {answered_.body.get(), answered_.bytes}, answered_.parts);
}

void Gathering::move(Place from, Place to) {
  const auto at = commands_.find(from.key());
  if (at == commands_.end()) return;
  Command command = std::move(at->second);
  commands_.erase(at);
  if (command.body == nullptr) return;
  command.parts.clear();
  commands_[to.key()] = std::move(command);
}

}  // namespace annulus::statemachine
