// A directed graph whose edges say that one transaction must precede another, and why. A cycle
// proves that no serial order exists.
#pragma once

#include <cstdint>
#include <vector>

namespace annulus::chaos {

/// Each is a bit, so that a search can be limited to some of them.
enum Reason : std::uint8_t {
  kData = 1,
  kRealTime = 2,
  // These follow from the order in which one connection sent two transactions.
  kWriteThenWrite = 4,
  kWriteThenRead = 8,
  kReadThenRead = 16,
  kReadThenWrite = 32,
};
using Reasons = unsigned;

class PrecedenceGraph {
 public:
  using Node = std::uint32_t;
  struct Edge {
    Node from;
    Node to;
    Reason reason;
  };

  explicit PrecedenceGraph(std::size_t nodes) : edges_(nodes) {}

  /// Ignores an edge from a node to itself.
  void add(Node from, Node to, Reason reason);
  /// The edges of the kinds `added` that lie on a cycle of `known | added`, unless `known` alone
  /// already puts both their ends on one.
  std::vector<Edge> edges_on_cycles(Reasons known, Reasons added) const;
  /// Begins with `first`, which must lie on a cycle. Edges of real time do not count as length.
  std::vector<Edge> shortest_cycle(const Edge& first, Reasons reasons) const;

 private:
  /// The strongly connected component of each node.
  std::vector<Node> components(Reasons reasons) const;

  std::vector<std::vector<Edge>> edges_;  // by `from`
};

}  // namespace annulus::chaos
