#include "node/server/status/member_list.h"

#include <algorithm>

namespace annulus::tools {

MemberList MemberList::of(const consensus::Configuration& configuration) {
  MemberList list{configuration.epoch, raw(configuration.from), configuration.versions};
  if (configuration.merge.is_under_way()) list.merge = configuration.merge;
  for (const std::uint64_t operation : configuration.operations) {
    if (operation != 0) list.operations.push_back(operation);
  }
  for (const consensus::Member& each : configuration.acceptors) {
    list.acceptors.push_back({each.id, dataplane::to_string(each.endpoint)});
  }
  for (std::uint32_t index = 0; index < configuration.learners.size(); ++index) {
    const consensus::LearnerMember& each = configuration.learners[index];
    if (each.id == consensus::kNoNode) continue;
    const ListedMember member{each.id, dataplane::to_string(each.endpoint)};
    list.replicas.push_back({member, index, each.partitions, each.keeps, raw(each.retired)});
  }
  return list;
}

const ListedMember* MemberList::acceptor_at(const std::string& address) const {
  const auto found = std::ranges::find(acceptors, address, &ListedMember::address);
  return found == acceptors.end() ? nullptr : &*found;
}

const ListedReplica* MemberList::replica_at(const std::string& address) const {
  const auto found = std::ranges::find(replicas, address, &ListedMember::address);
  return found == replicas.end() ? nullptr : &*found;
}

std::vector<std::uint16_t> listed_service_versions(const consensus::Versions& versions) {
  std::vector<std::uint16_t> list(versions.of.begin() + 1, versions.of.end());
  while (!list.empty() && list.back() == 1) list.pop_back();
  return list;
}

}  // namespace annulus::tools
