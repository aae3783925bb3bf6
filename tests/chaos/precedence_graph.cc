#include "tests/chaos/precedence_graph.h"

#include <algorithm>
#include <deque>

#include "dataplane/result.h"

namespace annulus::chaos {

void PrecedenceGraph::add(Node from, Node to, Reason reason) {
  CHECK(from < edges_.size() && to < edges_.size());
  if (from != to) edges_[from].push_back({from, to, reason});
}

// This is Tarjan's algorithm without recursion, because a path can be as long as the history.
std::vector<PrecedenceGraph::Node> PrecedenceGraph::components(Reasons reasons) const {
  std::vector<Node> component(edges_.size());
  std::vector<Node> index(edges_.size());
  std::vector<Node> low(edges_.size());
  std::vector<Node> unassigned;
  std::vector<std::pair<Node, std::size_t>> path;
  Node visited = 0;
  const auto visit = [&](Node node) {
    index[node] = low[node] = ++visited;
    unassigned.push_back(node);
    path.emplace_back(node, 0);
  };
  for (Node root = 0; root < edges_.size(); ++root) {
    if (index[root] == 0) visit(root);
    while (!path.empty()) {
      const Node node = path.back().first;
      if (const std::size_t next = path.back().second++; next < edges_[node].size()) {
        const Edge& edge = edges_[node][next];
        if ((edge.reason & reasons) == 0 || component[edge.to] != 0) continue;
        if (index[edge.to] == 0) visit(edge.to);
        low[node] = std::min(low[node], index[edge.to]);
        continue;
      }
      path.pop_back();
      if (!path.empty()) low[path.back().first] = std::min(low[path.back().first], low[node]);
      for (; low[node] == index[node] && component[node] == 0; unassigned.pop_back()) {
        component[unassigned.back()] = index[node];
      }
    }
  }
  return component;
}

std::vector<PrecedenceGraph::Edge> PrecedenceGraph::edges_on_cycles(Reasons known,
                                                                    Reasons added) const {
  const std::vector<Node> before = components(known);
  const std::vector<Node> after = components(known | added);
  std::vector<Edge> found;
  for (const std::vector<Edge>& edges : edges_) {
    for (const Edge& edge : edges) {
      if ((edge.reason & added) == 0 || before[edge.from] == before[edge.to]) continue;
      if (after[edge.from] == after[edge.to]) found.push_back(edge);
    }
  }
  return found;
}

std::vector<PrecedenceGraph::Edge> PrecedenceGraph::shortest_cycle(const Edge& first,
                                                                   Reasons reasons) const {
  std::vector<const Edge*> reached_by(edges_.size());
  for (std::deque<const Edge*> queue = {&first}; reached_by[first.from] == nullptr;) {
    CHECK(!queue.empty());
    const Edge* const edge = queue.front();
    queue.pop_front();
    if (reached_by[edge->to] != nullptr) continue;
    reached_by[edge->to] = edge;
    for (const Edge& next : edges_[edge->to]) {
      if ((next.reason & reasons) == 0) continue;
      next.reason == kRealTime ? queue.push_front(&next) : queue.push_back(&next);
    }
  }
  std::vector<Edge> cycle = {*reached_by[first.from]};
  while (cycle.back().from != first.from) cycle.push_back(*reached_by[cycle.back().from]);
  std::ranges::reverse(cycle);
  return cycle;
}

}  // namespace annulus::chaos
