#include "services/kv/collections/class_trees.h"

#include <algorithm>

#include "services/kv/collections/tree_check.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {
namespace {

/// What a page costs if its segment must first be copied for a checkpoint. A smaller budget leaves
/// the page until the checkpoint has copied it in the background.
constexpr FreeingBudget kCostOfCopy{.pages = FreeingBudget::kPagesPerStep / 2,
                                    .weight = kSegmentBytes};
/// An empty list of garbage keeps at most this capacity. A loaded class may list far more pages.
constexpr std::size_t kRetainedGarbagePages = 1'024;

}  // namespace

std::int64_t ClassTrees::discard(const TreeHead& head) {
  // Only the first step of freeing is done now.
  count_work(std::min<std::uint64_t>(head.weight.get(), 2 * kSegmentBytes));
  const std::size_t older_pages = garbage_.size();
  const std::int64_t older_weight = garbage_weight_;
  garbage_.push_back(head.root);
  FreeingBudget budget = FreeingBudget::one_step();
  free_garbage(older_pages, older_weight + static_cast<std::int64_t>(head.weight.get()), budget);
  return garbage_weight_ - older_weight;
}

/// Leaves the first `keep` pages of the garbage alone. `weight` is that of all the garbage.
void ClassTrees::free_garbage(std::size_t keep, std::int64_t weight, FreeingBudget& budget) {
  while (garbage_.size() > keep && !budget.is_spent()) {
    const PageNumber number = garbage_.back();
    if (heap_.is_protected(number)) {
      if (budget.weight < kCostOfCopy.weight) break;
      budget.pages -= kCostOfCopy.pages;
      budget.weight -= kCostOfCopy.weight;
    }
    garbage_.pop_back();
    const Page& page = heap_.read(number);
    const std::int64_t freed = take_apart(page);
    weight -= freed;
    budget.weight -= freed;
    budget.pages -= static_cast<std::int64_t>(1 + page.capacity() / (kNodeBytes + 1));
    heap_.free(number);
  }
  set_garbage_weight(garbage_.empty() ? 0 : std::max<std::int64_t>(weight, 1));
  if (garbage_.empty() && garbage_.capacity() > kRetainedGarbagePages) garbage_.shrink_to_fit();
  heap_.tidy();
}

/// Queues the children and overflow pages of `page` for freeing. Returns a lower bound on the
/// weight that lies in the page itself.
std::int64_t ClassTrees::take_apart(const Page& page) {
  if (page.kind == PageKind::kBranch) {
    const Branch& branch = branch_of(page);
    garbage_.insert(garbage_.end(), branch.children.begin(), branch.children.begin() + branch.size);
    return 0;
  }
  if (page.kind == PageKind::kChain) {
    if (page.next != kNoPage) garbage_.push_back(page.next);
    // The capacity was rounded up to the alignment.
    return static_cast<std::int64_t>(page.capacity() - std::min(page.capacity(), alignof(Page)));
  }
  const RunView run = run_of(page);
  std::size_t weight = run.bytes() - sizeof(u16le);
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    if (!is_stub(run[i])) continue;
    garbage_.push_back(stub_of(run[i]).first_page);
    weight -= sizeof(ItemStub);
  }
  return static_cast<std::int64_t>(weight);
}

void ClassTrees::set_garbage_weight(std::int64_t weight) {
  // Most trees are freed at once, and then the shared cache line is not written.
  if (weight == garbage_weight_) return;
  total_garbage_weight_.fetch_add(weight - garbage_weight_, std::memory_order_relaxed);
  garbage_weight_ = weight;
}

void ClassTrees::clear() {
  heap_.clear();
  garbage_.clear();
  garbage_.shrink_to_fit();
  set_garbage_weight(0);
}

bool ClassTrees::adopt(std::span<const SegmentId> segments, std::span<const Tree> trees) {
  if (!heap_.adopt(segments)) return false;
  TreeCheck check(heap_);
  for (const Tree& tree : trees) {
    if (!check.matches(tree.head, tree.is_sequence)) return false;
  }
  // The other pages were garbage when the class was copied, and are garbage again. Nothing has
  // checked what they refer to, so each becomes a chain of one page.
  std::int64_t weight = 0;
  for (PageNumber number = heap_.end(); number-- > 1;) {
    if (!heap_.exists(number) || check.has_reached(number)) continue;
    Page& page = heap_.write(number);
    page.kind = PageKind::kChain;
    page.next = kNoPage;
    garbage_.push_back(number);
    weight += page.bytes;
  }
  set_garbage_weight(weight);
  return true;
}

}  // namespace annulus::statemachine::kv
