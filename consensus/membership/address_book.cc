#include "consensus/membership/address_book.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// The lower half of an incarnation is this tag plus the id of a table.
constexpr std::uint32_t kTableTag = 0xa55U * kFirstAssignedId;

bool describes(const AddressBook::Table& table, NodeId member, std::uint64_t incarnation) {
  if (member == kNoNode || member > table.member_last) return false;
  return member == table.member || table_of(incarnation) == table.id;
}

template <typename Members>
Endpoint* address_of_newest(Members& members, const AddressBook::Table& table) {
  typename Members::value_type* newest = nullptr;
  for (auto& each : members) {
    if (!describes(table, each.id, each.incarnation)) continue;
    if (newest == nullptr || each.id > newest->id) newest = &each;
  }
  return newest != nullptr ? &newest->endpoint : nullptr;
}

}  // namespace

std::uint64_t make_incarnation(NodeId table, std::uint32_t random) {
  CHECK(raw(table) < kFirstAssignedId);
  return std::uint64_t{random} << 32U | (kTableTag + raw(table));
}

std::optional<NodeId> table_of(std::uint64_t incarnation) {
  const std::uint32_t table = static_cast<std::uint32_t>(incarnation) - kTableTag;
  if (table >= kFirstAssignedId) return std::nullopt;
  return NodeId{table};
}

Configuration AddressBook::apply(Configuration configuration) const {
  if (!replicas_.empty()) {
    const Configuration stored = configuration;
    configuration.learners = replicas_;
    for (LearnerMember& each : configuration.learners) {
      if (const auto index = stored.learner_index(each.id)) {
        each.retired = stored.learners[*index].retired;
      }
    }
  }
  std::vector<const Endpoint*> listed;
  for (const Table& table : tables_) {
    Endpoint* const address = table.kind == JoinKind::kAcceptor
                                  ? address_of_newest(configuration.acceptors, table)
                                  : address_of_newest(configuration.learners, table);
    if (address == nullptr) continue;
    *address = table.address;
    listed.push_back(address);
  }
  const auto give_way = [&listed](Endpoint& address) {
    const auto takes_it = [&address](const Endpoint* other) { return *other == address; };
    if (std::ranges::count(listed, &address) == 0 && std::ranges::any_of(listed, takes_it)) {
      address.port = 0;
    }
  };
  for (Member& each : configuration.acceptors) give_way(each.endpoint);
  for (LearnerMember& each : configuration.learners) give_way(each.endpoint);
  return configuration;
}

void AddressBook::on_join(std::uint64_t incarnation, const Endpoint& from, std::uint32_t epoch) {
  for (Table& table : tables_) {
    if (table_of(incarnation) != table.id || table.address == from) continue;
    table.member_last = std::min(table.member_last, NodeId{kFirstAssignedId + epoch});
  }
}

}  // namespace annulus::consensus
