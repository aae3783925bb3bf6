#include "node/assembly/member_addresses.h"

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <map>

#include "consensus/membership/membership.h"
#include "node/assembly/recorded_settings.h"
#include "recovery/directory.h"

namespace annulus::tools {
namespace {

using consensus::AddressBook;

/// Table ids by member id.
using TablesOfMembers = std::map<std::uint32_t, std::uint32_t>;

TablesOfMembers read_tables_of_members(const std::string& path) {
  TablesOfMembers found;
  std::ifstream file(path);
  for (std::uint32_t member = 0, table = 0; file >> member >> table;) found[member] = table;
  return found;
}

/// Whether the table is that of an initial member whose address has gone to another table. Its own
/// address then says nothing about the member that had it before.
template <typename Members>
bool has_swapped(const AddressBook::Table& table, const Members& members,
                 const std::vector<AddressBook::Table>& tables) {
  return std::ranges::any_of(members, [&](const auto& each) {
    return each.id == table.id &&
           std::ranges::count(tables, each.endpoint, &AddressBook::Table::address) != 0;
  });
}

template <typename Members>
void recognize_older_members(const Members& members, consensus::JoinKind kind,
                             std::vector<AddressBook::Table>& tables, TablesOfMembers& recorded) {
  for (const auto& each : members) {
    if (each.incarnation == 0 || consensus::table_of(each.incarnation)) continue;
    const auto known = recorded.find(raw(each.id));
    const auto table = std::ranges::find_if(tables, [&](const AddressBook::Table& candidate) {
      if (candidate.kind != kind) return false;
      if (known != recorded.end()) return raw(candidate.id) == known->second;
      return candidate.address == each.endpoint && !has_swapped(candidate, members, tables);
    });
    if (table == tables.end()) continue;
    table->member = each.id;
    recorded[raw(each.id)] = raw(table->id);
  }
}

std::string acceptors_path(const NodeConfig& standby) { return standby.directory + "/acceptors"; }

}  // namespace

std::vector<AddressBook::Table> member_tables(const ClusterConfig& cluster) {
  std::vector<AddressBook::Table> tables;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind == NodeKind::kProxy) continue;
    tables.push_back({.id = node.id,
                      .kind = node.kind == NodeKind::kAcceptor ? consensus::JoinKind::kAcceptor
                                                               : consensus::JoinKind::kReplica,
                      .address = node.address,
                      .member = node.joins ? consensus::kNoNode : node.id});
  }
  return tables;
}

Result<AddressBook> load_address_book(const ClusterConfig& cluster, const NodeConfig& node,
                                      const consensus::RecoveredAcceptor& known) {
  std::vector<AddressBook::Table> tables = member_tables(cluster);
  if (known.configuration.empty()) return AddressBook(std::move(tables));
  const consensus::Configuration stored = consensus::decode(known.configuration, {});
  const std::string path = node.directory + "/members";
  const TablesOfMembers before = read_tables_of_members(path);
  TablesOfMembers recorded = before;
  recognize_older_members(stored.acceptors, consensus::JoinKind::kAcceptor, tables, recorded);
  recognize_older_members(stored.learners, consensus::JoinKind::kReplica, tables, recorded);
  AddressBook book(std::move(tables));
  for (const consensus::Member& each : book.apply(stored).acceptors) {
    if (known.incarnation == 0 || each.incarnation != known.incarnation) continue;
    if (consensus::table_of(each.incarnation) || each.endpoint == node.address) continue;
    return Error{node.name + " is a member at " + dataplane::to_string(each.endpoint) +
                 ", not at " + dataplane::to_string(node.address) +
                 ". An earlier release admitted it, so start the acceptors once with the former "
                 "addresses in the file. " +
                 kHowAddressesChange};
  }
  if (recorded == before) return book;
  std::string text;
  for (const auto& [member, table] : recorded) {
    text += std::to_string(member) + " " + std::to_string(table) + "\n";
  }
  if (Status written = write_durably(path, text); !written) return written.error();
  if (Status synced = recovery::sync_directory(node.directory); !synced) return synced.error();
  return book;
}

std::vector<consensus::Member> remembered_acceptors(const ClusterConfig& cluster,
                                                    const NodeConfig& standby) {
  std::vector<consensus::Member> acceptors;
  std::ifstream file(acceptors_path(standby));
  if (std::uint64_t stored = 0; !(file >> stored) || stored != cluster.id) return acceptors;
  std::string address;
  for (std::uint32_t id = 0; file >> id >> address;) {
    const auto endpoint = dataplane::parse_endpoint(address);
    if (endpoint) acceptors.push_back({consensus::NodeId{id}, *endpoint});
  }
  return acceptors;
}

Status remember_acceptors(const ClusterConfig& cluster, const NodeConfig& standby,
                          const consensus::Configuration& members) {
  std::string text = std::to_string(cluster.id) + "\n";
  for (const consensus::Member& each : members.acceptors) {
    text += std::to_string(raw(each.id)) + " " + dataplane::to_string(each.endpoint) + "\n";
  }
  std::string stored;
  std::getline(std::ifstream(acceptors_path(standby)), stored, '\0');
  if (stored == text) return {};
  if (Status written = write_durably(acceptors_path(standby), text); !written) return written;
  return recovery::sync_directory(standby.directory);
}

bool warn_if_misplaced(const NodeConfig& node, const consensus::Configuration& members) {
  std::optional<dataplane::Endpoint> elsewhere;
  bool is_here = false;
  const auto look = [&](const auto& each) {
    const bool is_initial_member = !node.joins && each.id == node.id;
    if (!is_initial_member && consensus::table_of(each.incarnation) != node.id) return;
    is_here |= each.endpoint == node.address;
    elsewhere = each.endpoint;
  };
  for (const consensus::Member& each : members.acceptors) look(each);
  for (const consensus::LearnerMember& each : members.learners) look(each);
  if (is_here || !elsewhere) return false;
  std::fprintf(stderr, "warning: %s runs at %s, but the acceptors expect it at %s. %s\n",
               node.name.c_str(), dataplane::to_string(node.address).c_str(),
               dataplane::to_string(*elsewhere).c_str(), kHowAddressesChange);
  return true;
}

}  // namespace annulus::tools
