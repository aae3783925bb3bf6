#include "services/kv/collections/tree_audit.h"

#include <utility>

namespace annulus::statemachine::kv {
namespace {

bool is_sound_branch(const Page& page) {
  return page.kind == PageKind::kBranch && page.capacity() >= sizeof(Branch) &&
         branch_of(page).size != 0 && branch_of(page).size <= Branch::kChildrenMax;
}

}  // namespace

void TreeAudit::begin(PageHeap& heap, const TreeHead& head, bool is_sequence) {
  CHECK(!is_running());
  cancel();
  heap_ = &heap;
  head_ = head;
  sum_ = {};
  is_sequence_ = is_sequence;
  if (unverified_.size() < heap.end()) unverified_.resize(heap.end());
  const std::uint32_t height = height_of(head.root);
  is_damaged_ = height == 0 && !is_sound_leaf(head.root);
  is_damaged_ = is_damaged_ ||
                !list_leaves({head.root, head.count, prefix_under(heap.read(head.root))}, height);
  heap.set_observer(this);
}

void TreeAudit::cancel() {
  if (heap_ != nullptr) std::exchange(heap_, nullptr)->set_observer(nullptr);
  for (std::size_t i = next_leaf_; i < leaves_.size(); ++i) unverified_[leaves_[i].number] = 0;
  leaves_ = {};
  next_leaf_ = next_item_ = 0;
}

/// Returns the number of branches above the first leaf.
std::uint32_t TreeAudit::height_of(PageNumber root) const {
  std::uint32_t height = 0;
  for (PageNumber number = root;
       height < kTreeDepthMax && heap_->exists(number) && is_sound_branch(heap_->read(number));
       ++height) {
    number = branch_of(heap_->read(number)).children[0];
  }
  return height;
}

// NOLINTNEXTLINE(misc-no-recursion): kTreeDepthMax bounds it.
bool TreeAudit::list_leaves(const Leaf& node, std::uint32_t height) {
  if (!heap_->exists(node.number) || unverified_[node.number] != 0) return false;
  if (height == 0) {
    leaves_.push_back(node);
    unverified_[node.number] = static_cast<std::uint32_t>(leaves_.size());
    return true;
  }
  const Page& page = heap_->read(node.number);
  if (!is_sound_branch(page) || count_under(page) != node.count ||
      prefix_under(page) != node.prefix) {
    return false;
  }
  const Branch& branch = branch_of(page);
  std::uint64_t total = 0;
  for (std::uint32_t slot = 0; slot < branch.size; ++slot) {
    const Leaf child{branch.children[slot], branch.counts[slot], branch.prefixes[slot]};
    if (!list_leaves(child, height - 1)) return false;
    total += child.count;
  }
  return total == branch.total;
}

bool TreeAudit::is_sound_leaf(PageNumber number) const {
  if (!heap_->exists(number)) return false;
  const Page& page = heap_->read(number);
  return page.kind == PageKind::kLeaf && page.capacity() <= kNodeBytes && has_sound_run(page);
}

/// The command may have freed the leaf's chains already, so those are trusted in this pass.
void TreeAudit::before_change(PageNumber number) {
  if (number >= unverified_.size() || unverified_[number] == 0) return;
  is_damaged_ = is_damaged_ || !is_sound_leaf(number) || !verify(unverified_[number] - 1);
}

/// The leaf must be sound. Returns false if it differs from what its branch has said.
bool TreeAudit::verify(std::size_t index) {
  Leaf& leaf = leaves_[index];
  const Page& page = heap_->read(leaf.number);
  const RunView run = run_of(page);
  unverified_[leaf.number] = 0;
  leaf.is_verified = true;
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    const std::uint64_t hash = hash_of_encoded(run[i]);
    const std::uint64_t before = std::exchange(leaf.last_hash, hash);
    if (i == 0) leaf.first_hash = hash;
    // step() adds the term of a list's first item in the leaf, which needs the leaf before.
    if (!is_sequence_) sum_.hash = sum_.hash + hash;
    if (is_sequence_ && i != 0) sum_.hash = sum_.hash + hash_in_sequence(before, hash);
    sum_.weight = sum_.weight + weight_of_encoded(run[i]);
  }
  return run.count() == leaf.count && prefix_under(page) == leaf.prefix;
}

bool TreeAudit::step(TreeCheck& chains, std::int64_t& budget) {
  constexpr std::int64_t kCostPerItem = 180;
  constexpr std::int64_t kCostPerLeaf = 2 * kNodeBytes;
  CHECK(is_running());
  for (; !is_damaged_ && next_leaf_ < leaves_.size(); ++next_leaf_, next_item_ = 0) {
    if (budget <= 0) return true;
    const Leaf& leaf = leaves_[next_leaf_];
    if (!leaf.is_verified) {
      is_damaged_ = !is_sound_leaf(leaf.number);
      if (is_damaged_) break;
      for (const RunView run = run_of(heap_->read(leaf.number)); next_item_ < run.count();
           ++next_item_) {
        if (!is_stub(run[next_item_])) continue;
        if (budget <= 0) return true;
        is_damaged_ |= !chains.check_chain(stub_of(run[next_item_]));
        budget -= static_cast<std::int64_t>(2 * weight_of_encoded(run[next_item_]));
      }
      is_damaged_ |= !verify(next_leaf_);
      budget -= kCostPerLeaf + kCostPerItem * static_cast<std::int64_t>(leaf.count);
    }
    budget -= kCostPerItem;
    const std::uint64_t before = next_leaf_ == 0 ? 0 : leaves_[next_leaf_ - 1].last_hash;
    if (is_sequence_) sum_.hash = sum_.hash + hash_in_sequence(before, leaf.first_hash);
  }
  cancel();
  return !is_damaged_ && sum_.weight == head_.weight && sum_.hash == head_.hash;
}

}  // namespace annulus::statemachine::kv
