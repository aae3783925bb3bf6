#include "services/kv/table/deadline_pool.h"

#include "dataplane/background/page_toucher.h"
#include "statemachine/execution/memory_limit.h"

namespace annulus::statemachine::kv {
namespace {

/// An entry that expires weighs at least 40 bytes, and there are 5 bytes of segments for each byte
/// that entries may weigh. In the emptiest tree, its deadline takes a fifth of a node.
constexpr std::uint32_t kDeadlineNodesPerSegment =
    kSegmentBytes / (5 * 40) / (DeadlineNode::kCountMin - 1) + 1;

std::uint64_t changed_top(std::uint64_t top, DeadlineNode::Id id) {
  return ((top >> 32U) + 1) << 32U | static_cast<std::uint32_t>(id);
}
DeadlineNode::Id node_at_top(std::uint64_t top) {
  return DeadlineNode::Id{static_cast<std::uint32_t>(top)};
}

}  // namespace

DeadlinePool::DeadlinePool(const KvSegmentStore& segments)
    : reserved_bytes_(static_cast<std::uint64_t>(segments.reserved())),
      count_max_(segments.count_max() * kDeadlineNodesPerSegment),
      memory_(count_max_ * sizeof(DeadlineNode) + dataplane::PageToucher::kBytes),
      nodes_(reinterpret_cast<DeadlineNode*>(memory_.data())) {}

DeadlinePool::Id DeadlinePool::allocate(std::uint32_t height) {
  Id id = take_released();
  if (id == Id::kNone) id = take_unused();
  DeadlineNode& node = (*this)[id];
  for (std::uint32_t i = 0; i < node.count && !node.is_leaf(); ++i) release(node.children[i]);
  node.count = 0;
  node.height = height;
  return id;
}

void DeadlinePool::release(Id id) {
  std::uint64_t top = released_.load(std::memory_order_relaxed);
  do {
    (*this)[id].below.store(node_at_top(top), std::memory_order_relaxed);
  } while (!released_.compare_exchange_weak(top, changed_top(top, id), std::memory_order_release,
                                            std::memory_order_relaxed));
}

DeadlinePool::Id DeadlinePool::take_released() {
  std::uint64_t top = released_.load(std::memory_order_acquire);
  while (node_at_top(top) != Id::kNone) {
    const Id below = (*this)[node_at_top(top)].below.load(std::memory_order_relaxed);
    if (released_.compare_exchange_weak(top, changed_top(top, below), std::memory_order_acquire)) {
      break;
    }
  }
  return node_at_top(top);
}

DeadlinePool::Id DeadlinePool::take_unused() {
  constexpr std::uint32_t kNodesPerPage = dataplane::PageToucher::kBytes / sizeof(DeadlineNode);
  const std::uint32_t index = unused_next_.fetch_add(1, std::memory_order_relaxed);
  if (index >= count_max_) exit_for_lack_of_memory("kv", reserved_bytes_, 2 * reserved_bytes_);
  const std::uint32_t next_page = index + kNodesPerPage / 2;
  if (next_page % kNodesPerPage == 0 && next_page < count_max_) {
    dataplane::PageToucher::request(reinterpret_cast<std::byte*>(nodes_ + next_page));
  }
  return Id{index};
}

}  // namespace annulus::statemachine::kv
