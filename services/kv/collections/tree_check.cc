#include "services/kv/collections/tree_check.h"

#include <algorithm>

namespace annulus::statemachine::kv {

bool has_sound_run(const Page& leaf) {
  return leaf.run_offset <= leaf.capacity() &&
         RunView::sound({leaf.content() + leaf.run_offset, leaf.capacity() - leaf.run_offset},
                        true) &&
         run_of(leaf).count() != 0;
}

bool TreeCheck::matches(const TreeHead& head, bool is_sequence) {
  sum_ = {};
  is_sequence_ = is_sequence;
  last_hash_ = 0;
  leaf_depth_.reset();
  return check_node(head.root, 0) && sum_.count == head.count && sum_.weight == head.weight &&
         sum_.hash == head.hash;
}

/// Returns null if there is no such page, or if something else refers to it.
const Page* TreeCheck::reach(PageNumber number) {
  if (!heap_.exists(number) || reached_[number]) return nullptr;
  reached_[number] = true;
  return &heap_.read(number);
}

// NOLINTNEXTLINE(misc-no-recursion): kTreeDepthMax bounds it.
bool TreeCheck::check_node(PageNumber number, std::uint32_t depth) {
  const Page* const page = reach(number);
  if (page == nullptr || page->capacity() > kNodeBytes) return false;
  if (page->kind == PageKind::kLeaf) return check_leaf(*page, depth);
  if (page->kind != PageKind::kBranch || page->capacity() < sizeof(Branch) ||
      depth == kTreeDepthMax) {
    return false;
  }
  const Branch& branch = branch_of(*page);
  if (branch.size == 0 || branch.size > Branch::kChildrenMax) return false;
  std::uint64_t total = 0;
  for (std::uint32_t slot = 0; slot < branch.size; ++slot) {
    if (!check_node(branch.children[slot], depth + 1)) return false;
    const Page& child = heap_.read(branch.children[slot]);
    if (branch.counts[slot] != count_under(child) || branch.prefixes[slot] != prefix_under(child)) {
      return false;
    }
    total += branch.counts[slot];
  }
  return total == branch.total;
}

bool TreeCheck::check_leaf(const Page& page, std::uint32_t depth) {
  if (leaf_depth_.value_or(depth) != depth || !has_sound_run(page)) return false;
  leaf_depth_ = depth;
  const RunView run = run_of(page);
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    if (is_stub(run[i]) ? !check_chain(stub_of(run[i])) : run[i].size() > kLeafItemBytesMax) {
      return false;
    }
    const std::uint64_t hash = hash_of_encoded(run[i]);
    sum_.hash = sum_.hash + (is_sequence_ ? hash_in_sequence(last_hash_, hash) : hash);
    sum_.weight = sum_.weight + weight_of_encoded(run[i]);
    last_hash_ = hash;
  }
  sum_.count = sum_.count + run.count();
  return true;
}

bool TreeCheck::check_chain(const ItemStub& stub) {
  const std::size_t bytes = std::size_t{stub.key_bytes} + stub.value_bytes;
  PageNumber next = stub.first_page;
  for (std::size_t left = bytes; left > 0;) {
    const Page* const page = reach(next);
    const std::size_t here = std::min(left, kPageContentBytesMax);
    if (page == nullptr || page->kind != PageKind::kChain || page->capacity() < here) return false;
    left -= here;
    next = page->next;
  }
  if (bytes == 0 || next != kNoPage) return false;
  const std::string_view all = read_chain(heap_, stub, bytes, scratch_);
  const Item item{all.substr(0, stub.key_bytes), all.substr(stub.key_bytes)};
  decltype(stub.key_prefix) prefix{};
  item.key.copy(prefix.data(), prefix.size());
  return prefix == stub.key_prefix && hash_of_item(item) == stub.hash;
}

}  // namespace annulus::statemachine::kv
