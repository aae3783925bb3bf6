#include "consensus/ring.h"

namespace annulus::consensus {
namespace {

template <typename Members>
std::optional<std::uint32_t> index_of(const Members& members, NodeId id) {
  if (id == kNoNode) return std::nullopt;
  for (std::uint32_t i = 0; i < members.size(); ++i) {
    if (members[i].id == id) return i;
  }
  return std::nullopt;
}

}  // namespace

std::optional<std::uint32_t> Configuration::acceptor_index(NodeId id) const {
  return index_of(acceptors, id);
}

std::optional<std::uint32_t> Configuration::learner_index(NodeId id) const {
  return index_of(learners, id);
}

}  // namespace annulus::consensus
