// Which addresses an acceptor gives the members: address_book.h.
#include "consensus/membership/address_book.h"

#include <gtest/gtest.h>

namespace annulus::consensus {
namespace {

Endpoint at_port(std::uint16_t port) { return {0x0a000001, port}; }

AddressBook::Table initial_table(std::uint32_t id, std::uint16_t port) {
  return {NodeId{id}, JoinKind::kAcceptor, at_port(port), NodeId{id}};
}

Member admitted(std::uint32_t epoch, std::uint32_t table, std::uint16_t port) {
  return {NodeId{kFirstAssignedId + epoch}, at_port(port), make_incarnation(NodeId{table}, epoch)};
}

std::vector<int> ports_after(const AddressBook& book, std::vector<Member> acceptors) {
  std::vector<int> ports;
  for (const Member& each : book.apply({.acceptors = std::move(acceptors)}).acceptors) {
    ports.push_back(each.endpoint.port);
  }
  return ports;
}

TEST(AddressBook, AnIncarnationNamesItsTable) {
  for (const std::uint32_t table : {1U, kFirstAssignedId - 1}) {
    EXPECT_EQ(table_of(make_incarnation(NodeId{table}, 0)), NodeId{table});
    EXPECT_EQ(table_of(make_incarnation(NodeId{table}, ~0U)), NodeId{table});
  }
  EXPECT_FALSE(table_of(0));
  EXPECT_FALSE(table_of(0x123456789abcdef0));
}

TEST(AddressBook, MembersMaySwapTheirAddresses) {
  const AddressBook book({initial_table(1, 20), initial_table(2, 10)});
  const Configuration stored{.acceptors = {{NodeId{1}, at_port(10)}, admitted(2, 2, 20)}};
  EXPECT_EQ(ports_after(book, stored.acceptors), (std::vector{20, 10}));
  EXPECT_EQ(ports_after(book, book.apply(stored).acceptors), (std::vector{20, 10}));
}

TEST(AddressBook, AReplicaKeepsAllButItsAddress) {
  const AddressBook book({{NodeId{7}, JoinKind::kReplica, at_port(71)}});
  LearnerMember replica{NodeId{kFirstAssignedId + 2}, at_port(70), PartitionMask{3},
                        make_incarnation(NodeId{7}, 1), Instance{9}};
  const Configuration moved = book.apply({.learners = {{}, replica}});
  replica.endpoint = at_port(71);
  EXPECT_EQ(moved.learners, (std::vector<LearnerMember>{{}, replica}));
}

TEST(AddressBook, ATableOfAnotherKindMovesNobody) {
  const AddressBook book({{NodeId{1}, JoinKind::kReplica, at_port(11), NodeId{1}}});
  EXPECT_EQ(ports_after(book, {{NodeId{1}, at_port(10)}}), std::vector{10});
}

TEST(AddressBook, ATableDescribesOnlyItsNewestMember) {
  const AddressBook book({initial_table(1, 30)});
  EXPECT_EQ(ports_after(book, {admitted(5, 1, 20), {NodeId{1}, at_port(10)}}),
            (std::vector{30, 10}));
}

TEST(AddressBook, AMemberWithoutATableGivesWay) {
  const AddressBook book({initial_table(1, 20)});
  EXPECT_EQ(
      ports_after(book,
                  {{NodeId{1}, at_port(10)}, {NodeId{2}, at_port(20)}, {NodeId{3}, at_port(30)}}),
      (std::vector{20, 0, 30}));
}

TEST(AddressBook, AnOutdatedFileDoesNotMoveANewMember) {
  AddressBook book({initial_table(1, 11), initial_table(2, 21)});
  book.on_join(make_incarnation(NodeId{1}, 4), at_port(50), 3);
  book.on_join(make_incarnation(NodeId{2}, 5), at_port(21), 3);
  EXPECT_EQ(ports_after(book, {admitted(4, 1, 50), admitted(5, 2, 20)}), (std::vector{50, 21}));
  EXPECT_EQ(ports_after(book, {admitted(3, 1, 10)}), std::vector{11}) << "it still moves old ones";
}

}  // namespace
}  // namespace annulus::consensus
