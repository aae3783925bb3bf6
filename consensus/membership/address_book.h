// Gives the members of a stored configuration the addresses that the configuration file has for
// them now, so that a stopped cluster can be started at other addresses. Votes are counted by id,
// so a wrong address can keep a cluster from deciding, but cannot make it decide wrongly.
// Pure; an acceptor's node owns it, and everybody else learns the addresses from the acceptors.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "consensus/ring.h"
#include "consensus/wire/member_messages.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// An initial member has the id of its table in the file. A node that joins is assigned another id,
/// so it names its table in its incarnation, which becomes part of the membership.
std::uint64_t make_incarnation(NodeId table, std::uint32_t random);
/// Returns nothing for the incarnations of earlier releases, which were all random.
std::optional<NodeId> table_of(std::uint64_t incarnation);

class AddressBook {
 public:
  /// The table of an acceptor or a replica in the file.
  struct Table {
    NodeId id{};
    JoinKind kind{};
    Endpoint address;
    /// It also describes the member with this id: an initial member, or one that names no table.
    NodeId member = kNoNode;
    /// Members with higher ids were admitted after the file was read, so it says nothing of them.
    NodeId member_last{kNodeIdMax};
  };

  AddressBook() = default;
  explicit AddressBook(std::vector<Table> tables) : tables_(std::move(tables)) {}

  /// Each table gives its address to the newest member that it describes. Other members keep their
  /// addresses. If such an address has been given away, its port becomes 0, which reaches nobody.
  Configuration apply(Configuration configuration) const;

  /// For a cluster in one process, whose replicas are those that its program makes at each start.
  void replace_replicas(std::vector<LearnerMember> replicas) { replicas_ = std::move(replicas); }

  /// A node asks to be admitted while this one is in `epoch`. If its table has another address
  /// here, the file has been edited since it was read, and must not move that node.
  void on_join(std::uint64_t incarnation, const Endpoint& from, std::uint32_t epoch);

 private:
  std::vector<Table> tables_;
  std::vector<LearnerMember> replicas_;  // Empty unless they replace the stored ones.
};

}  // namespace annulus::consensus
