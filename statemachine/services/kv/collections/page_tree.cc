#include "statemachine/services/kv/collections/page_tree.h"

#include <algorithm>
#include <cstring>

namespace annulus::statemachine::kv {
namespace {

/// Neighbours merge if they fit into this share of a page. Pages are then more than a third full on
/// average, and one that has just split or merged is far from doing the opposite.
constexpr std::size_t kMergedLeafBytesMax = kNodeBytes / 4 * 3;
constexpr std::uint32_t kMergedChildrenMax = Branch::kChildrenMax / 4 * 3;

std::string_view first_item_under(const PageHeap& heap, PageNumber number) {
  const Page* page = &heap.read(number);
  while (page->kind == PageKind::kBranch) page = &heap.read(branch_of(*page).children[0]);
  return run_of(*page)[0];
}

/// Compares as memcmp() does. Nearly all comparisons of a search end within the first eight bytes,
/// and a call would cost more than they do.
int compare_bytes(std::string_view left, std::string_view right) {
  std::array<std::uint64_t, 2> words{};
  if (std::min(left.size(), right.size()) < sizeof(words[0])) return left.compare(right);
  std::memcpy(words.data(), left.data(), sizeof(words[0]));
  std::memcpy(&words[1], right.data(), sizeof(words[1]));
  if (words[0] == words[1]) return left.compare(right);
  return __builtin_bswap64(words[0]) < __builtin_bswap64(words[1]) ? -1 : 1;
}

std::string_view text_of(const KeyPrefix& prefix) { return {prefix.data(), prefix.size()}; }

/// The last child whose first key is not above `key`, or else the first child.
std::uint32_t child_for(const PageHeap& heap, const Branch& branch, std::string_view key,
                        const KeyPrefix& prefix) {
  std::uint32_t low = 0;
  for (std::uint32_t high = branch.size - 1; low < high;) {
    const std::uint32_t middle = (low + high + 1) / 2;
    int order = compare_bytes(text_of(branch.prefixes[middle]), text_of(prefix));
    if (order == 0) order = compare_key(heap, first_item_under(heap, branch.children[middle]), key);
    if (order <= 0) {
      low = middle;
    } else {
      high = middle - 1;
    }
  }
  return low;
}

Page& new_branch(PageHeap& heap) {
  Page& page = heap.allocate(PageKind::kBranch, kNodeBytes);
  branch_of(page) = {};
  return page;
}

Page& new_leaf(PageHeap& heap, std::size_t bytes) {
  Page& page = heap.allocate(PageKind::kLeaf, bytes);
  RunEditor(page.content()).clear();
  return page;
}

}  // namespace

Position PageTree::search(std::string_view key) const {
  if (head_.root == kNoPage) return {};
  const KeyPrefix prefix = prefix_of(key);
  std::uint64_t first = 0;
  const Page* page = &heap_->read(head_.root);
  while (page->kind == PageKind::kBranch) {
    const Branch& branch = branch_of(*page);
    const std::uint32_t slot = child_for(*heap_, branch, key, prefix);
    page = &heap_->read(branch.children[slot]);
    if (slot <= branch.size / 2) {
      for (std::uint32_t i = 0; i < slot; ++i) first += branch.counts[i];
    } else {
      first += branch.total;
      for (std::size_t i = slot; i < branch.size; ++i) first -= branch.counts[i];
    }
  }
  const RunView run = run_of(*page);
  last_read_ = {page->number, first, run.count()};
  const Position within = run.search([&](std::string_view encoded) {
    return is_stub(encoded) ? compare_key(*heap_, encoded, key)
                            : compare_bytes(decode_item(encoded).key, key);
  });
  return {first + within.rank, within.found};
}

/// `rank` may be the number of items, which leads behind the last one.
PageTree::Path PageTree::descend(std::uint64_t rank) const {
  Path path;
  const Page* page = &heap_->read(head_.root);
  while (page->kind == PageKind::kBranch) {
    const Branch& branch = branch_of(*page);
    std::uint32_t slot = 0;
    if (rank < branch.total / 2) {
      while (rank >= branch.counts[slot]) rank -= branch.counts[slot++];
    } else {
      slot = branch.size - 1;
      std::uint64_t first = branch.total - branch.counts[slot];
      while (first > rank) first -= branch.counts[--slot];
      rank -= first;
    }
    path.steps[path.depth++] = {page->number, slot};
    page = &heap_->read(branch.children[slot]);
  }
  path.leaf = page->number;
  path.index = static_cast<std::uint32_t>(rank);
  return path;
}

std::string_view PageTree::encoded_at(std::uint64_t rank) const {
  DCHECK(rank < head_.count);
  if (rank - last_read_.first >= last_read_.count) {
    const Path path = descend(rank);
    last_read_ = {path.leaf, rank - path.index, run_of(heap_->read(path.leaf)).count()};
  }
  return run_of(heap_->read(last_read_.leaf))[static_cast<std::uint32_t>(rank - last_read_.first)];
}

std::string_view PageTree::key_at(std::uint64_t rank, std::size_t bytes_max,
                                  std::string& scratch) const {
  const std::string_view encoded = encoded_at(rank);
  if (!is_stub(encoded)) return decode_item(encoded).key.substr(0, bytes_max);
  const ItemStub& stub = stub_of(encoded);
  return read_chain(*heap_, stub, std::min<std::size_t>(stub.key_bytes, bytes_max), scratch);
}

std::uint64_t PageTree::hash_before(std::uint64_t rank) const {
  return is_sequence_ && rank > 0 ? hash_of_encoded(encoded_at(rank - 1)) : 0;
}

std::uint64_t PageTree::hash_term(std::uint64_t before, std::uint64_t hash) const {
  return is_sequence_ ? hash_in_sequence(before, hash) : hash;
}

/// The item at `rank`, if there is one, is about to get another predecessor.
void PageTree::relink(std::uint64_t rank, std::uint64_t old_before, std::uint64_t new_before) {
  if (!is_sequence_ || rank == head_.count) return;
  const std::uint64_t hash = hash_of_encoded(encoded_at(rank));
  head_.hash = head_.hash - hash_term(old_before, hash) + hash_term(new_before, hash);
}

/// The first leaf of a tree grows in steps, because many collections never need a second one.
RunEditor PageTree::edit_leaf(PageNumber leaf, std::size_t bytes) {
  Page* page = &heap_->write(leaf);
  if (page->capacity() < bytes)
    page = &heap_->resize(leaf, std::min(bytes / 4 * 5 + 64, kNodeBytes));
  return RunEditor(page->content());
}

void PageTree::insert(std::uint64_t rank, const Item& item) {
  const std::size_t whole_bytes = encoded_bytes(item.key.size(), item.value.size());
  const bool is_long = whole_bytes > kLeafItemBytesMax;
  const ItemStub stub = is_long ? write_chain(*heap_, item) : ItemStub{};
  const std::size_t bytes = is_long ? sizeof(stub) : whole_bytes;
  const std::uint64_t hash = is_long ? stub.hash.get() : hash_of_item(item);
  const std::uint64_t before = hash_before(rank);
  relink(rank, before, hash);
  head_.hash = head_.hash + hash_term(before, hash);

  if (head_.root == kNoPage) head_.root = new_leaf(*heap_, sizeof(u16le) + 2 * bytes).number;
  Path path = descend(rank);
  const std::size_t added_bytes = sizeof(u16le) + bytes;
  const bool fits = run_of(heap_->read(path.leaf)).bytes() + added_bytes <= kNodeBytes;
  const PageNumber sibling = fits ? kNoPage : split_leaf(path, rank, added_bytes);
  char* const place = edit_leaf(path.leaf, run_of(heap_->read(path.leaf)).bytes() + added_bytes)
                          .insert(path.index, bytes);
  if (is_long) {
    std::memcpy(place, &stub, sizeof(stub));
  } else {
    encode_item(item, place);
  }
  head_.count = head_.count + 1;
  head_.weight = head_.weight + item_weight(item);
  update_after_growth(path, sibling);
}

/// Returns the new right leaf, and moves `path` to the side that is to take the new item.
PageNumber PageTree::split_leaf(Path& path, std::uint64_t rank, std::size_t added_bytes) {
  RunEditor left = edit_leaf(path.leaf, 0);
  // At an end of the tree the full leaf stays whole, so that queues and logs fill their pages.
  std::uint32_t cut = path.index;
  bool goes_right = rank != 0;
  if (rank != 0 && rank != head_.count) {
    const std::size_t half = (left.bytes() + added_bytes) / 2;
    std::uint32_t taken = 0;  // of the items including the new one
    for (std::size_t kept = 0; kept < half; ++taken) {
      kept += taken == path.index
                  ? added_bytes
                  : sizeof(u16le) + left[taken - (taken > path.index ? 1 : 0)].size();
    }
    goes_right = path.index >= taken;
    cut = goes_right ? taken : taken - 1;
  }
  Page& right = new_leaf(*heap_, kNodeBytes);
  RunEditor(right.content()).append(left, cut);
  left.erase(cut, left.count() - cut);
  if (goes_right) {
    path.leaf = right.number;
    path.index -= cut;
  }
  return right.number;
}

void PageTree::describe(Branch& branch, std::uint32_t slot) const {
  const Page& child = heap_->read(branch.children[slot]);
  const std::uint64_t count = count_under(child);
  branch.total += count - branch.counts[slot];
  branch.counts[slot] = count;
  branch.prefixes[slot] = prefix_under(child);
}

/// Returns the new right branch if the parent had to split.
PageNumber PageTree::add_child(PageNumber parent, std::uint32_t slot, PageNumber child) {
  Branch* branch = &branch_of(heap_->write(parent));
  PageNumber sibling = kNoPage;
  if (branch->size == Branch::kChildrenMax) {
    Page& right = new_branch(*heap_);
    sibling = right.number;
    branch_of(right).take(*branch, Branch::kChildrenMax / 2);
    if (slot > branch->size) {
      slot -= branch->size;
      branch = &branch_of(right);
    }
  }
  branch->insert(slot, child);
  describe(*branch, slot);
  return sibling;
}

/// `sibling` is the new right neighbour of the path's leaf, if that has split.
void PageTree::update_after_growth(const Path& path, PageNumber sibling) {
  last_read_ = {};
  for (std::uint32_t level = path.depth; level > 0; --level) {
    const Step& step = path.steps[level - 1];
    describe(branch_of(heap_->write(step.branch)), step.slot);
    if (sibling != kNoPage) sibling = add_child(step.branch, step.slot + 1, sibling);
  }
  if (sibling == kNoPage) return;
  CHECK(path.depth < kTreeDepthMax);
  const PageNumber root = new_branch(*heap_).number;
  add_child(root, 0, head_.root);
  add_child(root, 1, sibling);
  head_.root = root;
}

void PageTree::replace(std::uint64_t rank, const Item& item) {
  const Path path = descend(rank);
  const RunView run = run_of(heap_->read(path.leaf));
  const std::string_view old = run[path.index];
  const std::size_t bytes = encoded_bytes(item.key.size(), item.value.size());
  const std::size_t run_bytes = run.bytes() - old.size() + bytes;
  if (is_stub(old) || bytes > kLeafItemBytesMax || run_bytes > kNodeBytes) {
    insert(rank, item);
    return erase(rank + 1, 1);
  }
  const std::uint64_t before = hash_before(rank);
  const std::uint64_t old_hash = hash_of_encoded(old);
  const std::uint64_t hash = hash_of_item(item);
  relink(rank + 1, old_hash, hash);
  head_.hash = head_.hash - hash_term(before, old_hash) + hash_term(before, hash);
  head_.weight = head_.weight - old.size() + bytes;
  const bool shrinks = bytes < old.size();
  const bool keeps_key = decode_item(old).key == item.key;
  encode_item(item, edit_leaf(path.leaf, run_bytes).resize(path.index, bytes));
  if (shrinks || !keeps_key) update_after_shrinking(path);
}

void PageTree::erase(std::uint64_t first, std::uint64_t count) {
  const std::uint64_t before = hash_before(first);
  while (count > 0) {
    const Path path = descend(first);
    RunEditor run = edit_leaf(path.leaf, 0);
    const auto erased =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(count, run.count() - path.index));
    std::uint64_t last = before;
    for (std::uint32_t i = path.index; i < path.index + erased; ++i) {
      const std::uint64_t hash = hash_of_encoded(run[i]);
      head_.hash = head_.hash - hash_term(last, hash);
      head_.weight = head_.weight - weight_of_encoded(run[i]);
      if (is_stub(run[i])) free_chain(*heap_, stub_of(run[i]));
      last = hash;
    }
    relink(first + erased, last, before);
    run.erase(path.index, erased);
    head_.count = head_.count - erased;
    count -= erased;
    update_after_shrinking(path);
  }
}

void PageTree::update_after_shrinking(const Path& path) {
  last_read_ = {};
  for (std::uint32_t level = path.depth; level > 0; --level) {
    const auto [number, slot] = path.steps[level - 1];
    Branch& branch = branch_of(heap_->write(number));
    if (count_under(heap_->read(branch.children[slot])) == 0) {
      heap_->free(branch.children[slot]);
      branch.erase(slot);
      continue;
    }
    describe(branch, slot);
    if (slot + 1 < branch.size && merge_children(branch, slot)) continue;
    if (slot > 0) merge_children(branch, slot - 1);
  }
  while (head_.root != kNoPage) {
    const PageNumber old = head_.root;
    const Page& root = heap_->read(old);
    const bool has_one_child = root.kind == PageKind::kBranch && branch_of(root).size == 1;
    if (!has_one_child && count_under(root) != 0) return;
    head_.root = has_one_child ? branch_of(root).children[0] : kNoPage;
    heap_->free(old);
  }
}

/// Merges a child with the next one, and returns false if they are too full for that.
bool PageTree::merge_children(Branch& parent, std::uint32_t left) {
  const Page& first = heap_->read(parent.children[left]);
  const Page& second = heap_->read(parent.children[left + 1]);
  if (first.kind == PageKind::kLeaf) {
    const std::size_t bytes = run_of(first).bytes() + run_of(second).bytes();
    if (bytes > kMergedLeafBytesMax) return false;
    edit_leaf(first.number, bytes).append(run_of(second), 0);
  } else {
    if (branch_of(first).size + branch_of(second).size > kMergedChildrenMax) return false;
    branch_of(heap_->write(first.number)).take(branch_of(heap_->write(second.number)), 0);
  }
  heap_->free(second.number);
  parent.erase(left + 1);
  describe(parent, left);
  return true;
}

}  // namespace annulus::statemachine::kv
