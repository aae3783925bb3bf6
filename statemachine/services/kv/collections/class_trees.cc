#include "statemachine/services/kv/collections/class_trees.h"

#include <algorithm>
#include <limits>

#include "statemachine/services/kv/collections/tree_check.h"

namespace annulus::statemachine::kv {
namespace {

/// One step frees at most this many pages, which is two segments of nodes.
constexpr std::uint64_t kPagesPerStep = 128;
/// A page whose segment must first be copied for a checkpoint counts as this many.
constexpr std::uint64_t kProtectedPageCost = kPagesPerStep / 2;

}  // namespace

void ClassTrees::discard(const TreeHead& head) {
  const std::size_t older = garbage_.size();
  garbage_.push_back(head.root);
  // Garbage does not count towards the memory limit, so it must not pile up in a store that is
  // full.
  free_garbage(
      older, heap_.has_spare_memory() ? kPagesPerStep : std::numeric_limits<std::uint64_t>::max());
}

void ClassTrees::collect() { free_garbage(0, kPagesPerStep); }

/// Leaves the first `keep` pages of the garbage alone.
void ClassTrees::free_garbage(std::size_t keep, std::uint64_t budget) {
  while (garbage_.size() > keep && budget > 0) {
    const PageNumber number = garbage_.back();
    garbage_.pop_back();
    const Page& page = heap_.read(number);
    if (page.kind == PageKind::kBranch) {
      const Branch& branch = branch_of(page);
      garbage_.insert(garbage_.end(), branch.children.begin(),
                      branch.children.begin() + branch.size);
    } else if (page.kind == PageKind::kLeaf) {
      const RunView run = run_of(page);
      for (std::uint32_t i = 0; i < run.count(); ++i) {
        if (is_stub(run[i])) garbage_.push_back(stub_of(run[i]).first_page);
      }
    } else if (page.next != kNoPage) {
      garbage_.push_back(page.next);
    }
    const std::uint64_t cost =
        heap_.is_protected(number) ? kProtectedPageCost : 1 + page.capacity() / (kNodeBytes + 1);
    budget -= std::min(budget, cost);
    heap_.free(number);
  }
  heap_.tidy();
}

void ClassTrees::clear() {
  heap_.clear();
  garbage_ = {};
}

bool ClassTrees::adopt(std::span<const SegmentId> segments, std::span<const Tree> trees) {
  if (!heap_.adopt(segments)) return false;
  TreeCheck check(heap_);
  for (const Tree& tree : trees) {
    if (!check.matches(tree.head, tree.is_sequence)) return false;
  }
  // The other pages were garbage when the class was copied.
  for (PageNumber number = 1; number < heap_.end(); ++number) {
    if (heap_.exists(number) && !check.has_reached(number)) heap_.free(number);
  }
  return true;
}

}  // namespace annulus::statemachine::kv
