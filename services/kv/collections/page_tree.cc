#include "services/kv/collections/page_tree.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::statemachine::kv {
namespace {

/// Neighbours merge if they fit into this share of a page. Pages are then more than a third full on
/// average, and one that has just split or merged is far from doing the opposite.
constexpr std::size_t kMergedLeafBytesMax = kNodeBytes / 4 * 3;
constexpr std::uint32_t kMergedChildrenMax = Branch::kChildrenMax / 4 * 3;
/// A leaf tries to merge each time that it has shrunk below a multiple of this.
constexpr std::size_t kMergeStepBytes = 128;

std::string_view first_item_under(const PageHeap& heap, PageNumber number) {
  const Page* page = &heap.read(number);
  while (page->kind == PageKind::kBranch) page = &heap.read(branch_of(*page).children[0]);
  return run_of(*page)[0];
}

/// For a child whose first key has the same leading word as `key`.
bool begins_above(const PageHeap& heap, const Branch& branch, std::size_t slot,
                  std::string_view key) {
  const int order =
      std::memcmp(branch.prefixes[slot].data(), prefix_of(key).data(), sizeof(KeyPrefix));
  if (order != 0) return order > 0;
  return compare_key(heap, first_item_under(heap, branch.children[slot]), key) > 0;
}

/// Does what child_for() does, if the last candidate has the same leading word as `key`.
std::uint32_t child_among_similar(const PageHeap& heap, const Branch& branch, std::size_t last,
                                  std::string_view key, std::uint64_t word) {
  std::size_t low = 0;
  for (std::size_t high = last + 1; high - low > 1;) {
    const std::size_t middle = (low + high) / 2;
    const bool is_above = leading_word(branch.prefixes[middle].data()) == word &&
                          begins_above(heap, branch, middle, key);
    (is_above ? high : low) = middle;
  }
  return static_cast<std::uint32_t>(low);
}

/// The last child whose first key is not above `key`, or else the first child.
std::uint32_t child_for(const PageHeap& heap, const Branch& branch, std::string_view key,
                        std::uint64_t word) {
  std::size_t slot = 0;
  for (std::size_t left = branch.size; left > 1;) {
    const std::size_t half = left / 2;
    slot = leading_word(branch.prefixes[slot + half].data()) <= word ? slot + half : slot;
    left -= half;
  }
  if (leading_word(branch.prefixes[slot].data()) == word) [[unlikely]] {
    return child_among_similar(heap, branch, slot, key, word);
  }
  return static_cast<std::uint32_t>(slot);
}

/// The number of items under the children from `first` to before `end`.
std::uint64_t count_between(const Branch& branch, std::size_t first, std::size_t end) {
  using Four = std::uint64_t __attribute__((vector_size(32)));
  std::uint64_t sum = 0;
  if (((end - first) & 1U) != 0) sum += branch.counts[--end];
  if (((end - first) & 2U) != 0) {
    end -= 2;
    sum += branch.counts[end] + branch.counts[end + 1];
  }
  if (first == end) return sum;
  Four sums{};
  for (; first != end; first += 4) {
    Four counts;
    std::memcpy(&counts, &branch.counts[first], sizeof(counts));
    sums += counts;
  }
  return sum + sums[0] + sums[1] + sums[2] + sums[3];
}

/// Each step of a binary search waits for a cache line. These two functions load the lines of the
/// first three steps side by side.
constexpr std::uint32_t kPrefetchedParts = 8;

void prefetch_for_search(const Branch& branch) {
  const std::size_t size = branch.size;
#pragma GCC unroll 8
  for (std::size_t i = 1; i < kPrefetchedParts; ++i) {
    dataplane::prefetch_to_read(&branch.prefixes[size * i / kPrefetchedParts]);
  }
  dataplane::prefetch_to_read(&branch.children[size / 4]);
  dataplane::prefetch_to_read(&branch.children[size * 3 / 4]);
  dataplane::prefetch_to_read(&branch.counts[size / 4]);
  dataplane::prefetch_to_read(&branch.counts[size * 3 / 4]);
}

void prefetch_for_search(const RunView& run) {
#pragma GCC unroll 8
  for (std::uint32_t i = 1; i < kPrefetchedParts; ++i) {
    dataplane::prefetch_to_read(run.address_of(run.count() * i / kPrefetchedParts));
  }
}

/// Whether a key with this leading word certainly belongs behind all items of a leaf.
bool is_behind(const RunView& run, std::uint64_t word) {
  const std::optional<std::string_view> last = run.short_key(run.count() - 1);
  return last && last->size() >= sizeof(word) && leading_word(last->data()) < word;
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

/// What an item adds to a leaf.
std::size_t bytes_in_leaf(const Item& item) {
  const std::size_t bytes = encoded_bytes(item.key.size(), item.value.size());
  return sizeof(u16le) + (bytes > kLeafItemBytesMax ? sizeof(ItemStub) : bytes);
}

Page& copy_page(const Page& page, PageHeap& to) {
  Page& copy = to.allocate(page.kind, page.capacity());
  std::memcpy(copy.content(), page.content(), page.capacity());
  if (page.kind == PageKind::kLeaf) copy.run_offset = page.run_offset;
  return copy;
}

PageNumber copy_chain(const PageHeap& from, PageNumber first, PageHeap& to) {
  PageNumber first_copy = kNoPage;
  PageNumber* link = &first_copy;
  for (PageNumber number = first; number != kNoPage; number = from.read(number).next) {
    Page& copy = copy_page(from.read(number), to);
    *link = copy.number;
    link = &copy.next;
  }
  return first_copy;
}

/// Copies a page and all that it refers to. The heaps may be the same.
// NOLINTNEXTLINE(misc-no-recursion): a tree has at most kTreeDepthMax levels
PageNumber copy_subtree(const PageHeap& from, PageNumber number, PageHeap& to) {
  Page& copy = copy_page(from.read(number), to);
  if (copy.kind == PageKind::kBranch) {
    Branch& branch = branch_of(copy);
    for (PageNumber& child : std::span{branch.children}.first(branch.size)) {
      child = copy_subtree(from, child, to);
    }
    return copy.number;
  }
  const RunView run = run_of(copy);
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    if (!is_stub(run[i])) continue;
    auto& stub = const_cast<ItemStub&>(stub_of(run[i]));
    stub.first_page = copy_chain(from, stub.first_page, to);
  }
  return copy.number;
}

}  // namespace

Position PageTree::search(std::string_view key) const {
  if (head_.root == kNoPage) return {};
  const std::uint64_t word = leading_word_of(key);
  std::uint64_t first = 0;
  std::uint32_t depth = 0;
  const Page* page = &heap_->read(head_.root);
  while (page->kind == PageKind::kBranch) {
    const Branch& branch = branch_of(*page);
    prefetch_for_search(branch);
    const std::uint32_t slot = child_for(*heap_, branch, key, word);
    path_.steps[depth++] = {page->number, slot};
    page = &heap_->read(branch.children[slot]);
    first += slot <= branch.size / 2 ? count_between(branch, 0, slot)
                                     : branch.total - count_between(branch, slot, branch.size);
  }
  const RunView run = run_of(*page);
  path_.depth = depth;
  path_.leaf = page->number;
  path_.first = first;
  path_.count = run.count();
  if (first + run.count() != head_.count) {
    prefetch_for_search(run);
  } else if (is_behind(run, word)) {
    // Keys that count up, such as ids and times, are added here.
    return {head_.count, false};
  }
  const Position within = run.search(word, [&](std::string_view encoded) {
    return is_stub(encoded) ? compare_key(*heap_, encoded, key)
                            : decode_item(encoded).key.compare(key);
  });
  return {first + within.rank, within.found};
}

/// `rank` may be the number of items, which leads to the last leaf.
[[gnu::noinline]] void PageTree::descend(std::uint64_t rank) const {
  std::uint64_t rest = rank;
  std::uint32_t depth = 0;
  const Page* page = &heap_->read(head_.root);
  while (page->kind == PageKind::kBranch) {
    const Branch& branch = branch_of(*page);
    std::size_t slot = 0;
    if (rest < branch.total / 2) {
      while (rest >= branch.counts[slot]) rest -= branch.counts[slot++];
    } else {
      slot = branch.size - 1;
      std::uint64_t first = branch.total - branch.counts[slot];
      while (first > rest) first -= branch.counts[--slot];
      rest -= first;
    }
    path_.steps[depth++] = {page->number, static_cast<std::uint32_t>(slot)};
    page = &heap_->read(branch.children[slot]);
  }
  path_.depth = depth;
  path_.leaf = page->number;
  path_.first = rank - rest;
  path_.count = run_of(*page).count();
}

std::uint64_t PageTree::computed_hash() const {
  std::uint64_t sum = 0;
  std::uint64_t before = 0;
  for (std::uint64_t rank = 0; rank < head_.count; ++rank) {
    const std::uint64_t hash = hash_of_encoded(encoded_at(rank));
    sum += hash_term(std::exchange(before, hash), hash);
  }
  return sum;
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
  if (!may_slide_ && page->run_offset == 0) return RunEditor(page->content());
  return {{page->content(), page->capacity()}, page->run_offset};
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
  if (path_.count == 0 || rank - path_.first > path_.count) descend(rank);
  auto index = static_cast<std::uint32_t>(rank - path_.first);
  const std::size_t added_bytes = sizeof(u16le) + bytes;
  const std::size_t run_bytes = run_of(heap_->read(path_.leaf)).bytes() + added_bytes;
  PageNumber sibling = kNoPage;
  if (run_bytes > kNodeBytes) {
    sibling = rank == 0 ? add_first_leaf() : split_leaf(rank, index, added_bytes);
  }
  char* const place = edit_leaf(path_.leaf, std::min(run_bytes, kNodeBytes)).insert(index, bytes);
  if (is_long) {
    std::memcpy(place, &stub, sizeof(stub));
  } else {
    encode_item(item, place);
  }
  head_.count = head_.count + 1;
  head_.weight = head_.weight + item_weight(item);
  const bool keeps_prefix = index != 0 || is_sequence_;
  sibling == kNoPage&& keeps_prefix ? add_to_counts(1) : update_after_growth(sibling);
}

void PageTree::assign(const ItemBuffer& items) {
  std::uint64_t sum = 0;
  std::uint64_t before = 0;
  for (std::size_t first = 0, end = 0; first < items.size(); first = end) {
    std::size_t bytes = sizeof(u16le);
    while (end < items.size() && bytes + bytes_in_leaf(items[end]) <= kNodeBytes) {
      bytes += bytes_in_leaf(items[end++]);
    }
    Page& leaf = new_leaf(*heap_, end - first == items.size() ? bytes : kNodeBytes);
    const auto write = [&](std::uint32_t index, char* to) {
      const Item item = items[first + index];
      const std::uint64_t hash = hash_of_item(item);
      sum += hash_term(std::exchange(before, hash), hash);
      if (encoded_bytes(item.key.size(), item.value.size()) <= kLeafItemBytesMax) {
        encode_item(item, to);
      } else {
        const ItemStub stub = write_chain(*heap_, item);
        std::memcpy(to, &stub, sizeof(stub));
      }
      return bytes_in_leaf(item) - sizeof(u16le);
    };
    RunEditor(leaf.content()).assign(static_cast<std::uint32_t>(end - first), write);
    if (first == 0) {
      head_.root = leaf.number;
    } else {
      descend(first);
      update_after_growth(leaf.number);
    }
  }
  head_ = {head_.root, items.size(), items.weight(), sum};
}

void PageTree::assign(const PageTree& source) {
  head_ = source.head_;
  head_.root = copy_subtree(*source.heap_, source.head_.root, *heap_);
}

/// Puts an empty leaf in the place of the first one, and returns that as its right neighbour.
PageNumber PageTree::add_first_leaf() {
  Page& leaf = new_leaf(*heap_, kNodeBytes);
  if (may_slide_) {
    leaf.run_offset = kNodeBytes - sizeof(u16le);
    RunEditor(leaf.content() + leaf.run_offset).clear();
  }
  if (path_.depth == 0) {
    head_.root = leaf.number;
  } else {
    branch_of(heap_->write(path_.steps[path_.depth - 1].branch)).children[0] = leaf.number;
  }
  return std::exchange(path_.leaf, leaf.number);
}

/// Returns the new right leaf, and moves the path and `index` to the side that is to take the new
/// item.
PageNumber PageTree::split_leaf(std::uint64_t rank, std::uint32_t& index, std::size_t added_bytes) {
  RunEditor left = edit_leaf(path_.leaf, 0);
  // At the end of the tree the full leaf stays whole, so that queues and logs fill their pages.
  std::uint32_t cut = index;
  bool goes_right = true;
  if (rank != head_.count) {
    const std::size_t half = (left.bytes() + added_bytes) / 2;
    std::uint32_t taken = 0;  // of the items including the new one
    for (std::size_t kept = 0; kept < half; ++taken) {
      kept += taken == index ? added_bytes
                             : sizeof(u16le) + left[taken - (taken > index ? 1 : 0)].size();
    }
    goes_right = index >= taken;
    cut = goes_right ? taken : taken - 1;
  }
  Page& right = new_leaf(*heap_, kNodeBytes);
  RunEditor(right.content()).append(left, cut);
  left.erase(cut, left.count() - cut);
  if (goes_right) {
    path_.leaf = right.number;
    index -= cut;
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
  branch->insert(slot, child, !is_sequence_);
  describe(*branch, slot);
  return sibling;
}

/// For a change of the path's leaf that leaves its first key. `items` may have wrapped around.
void PageTree::add_to_counts(std::uint64_t items) {
  path_.count += items;
  for (std::uint32_t level = 0; level < path_.depth; ++level) {
    Branch& branch = branch_of(heap_->write(path_.steps[level].branch));
    branch.counts[path_.steps[level].slot] += items;
    branch.total += items;
  }
}

/// `sibling` is the new right neighbour of the path's leaf, if that has split.
void PageTree::update_after_growth(PageNumber sibling) {
  path_.count = 0;
  for (std::uint32_t level = path_.depth; level > 0; --level) {
    const Step& step = path_.steps[level - 1];
    describe(branch_of(heap_->write(step.branch)), step.slot);
    if (sibling != kNoPage) sibling = add_child(step.branch, step.slot + 1, sibling);
  }
  if (sibling == kNoPage) return;
  CHECK(path_.depth < kTreeDepthMax);
  const PageNumber root = new_branch(*heap_).number;
  add_child(root, 0, head_.root);
  add_child(root, 1, sibling);
  head_.root = root;
}

void PageTree::replace(std::uint64_t rank, const Item& item) {
  const std::uint64_t before = hash_before(rank);
  const std::uint32_t index = seek(rank);
  const RunView run = run_of(heap_->read(path_.leaf));
  const std::string_view old = run[index];
  const std::size_t bytes = encoded_bytes(item.key.size(), item.value.size());
  const std::size_t old_bytes = run.bytes();
  const std::size_t run_bytes = old_bytes - old.size() + bytes;
  if (is_stub(old) || bytes > kLeafItemBytesMax || run_bytes > kNodeBytes) {
    insert(rank, item);
    return erase(rank + 1, 1);
  }
  const std::uint64_t old_hash = hash_of_item(decode_item(old));
  const std::uint64_t hash = hash_of_item(item);
  head_.hash = head_.hash - hash_term(before, old_hash) + hash_term(before, hash);
  head_.weight = head_.weight - old.size() + bytes;
  encode_item(item, edit_leaf(path_.leaf, run_bytes).resize(index, bytes));
  if (index == 0 || run_bytes < old_bytes) update_after_change(index, 0, old_bytes);
  relink(rank + 1, old_hash, hash);
}

/// It hashes the items that go or those that stay, whichever are fewer.
void PageTree::erase(std::uint64_t first, std::uint64_t count) {
  const bool hashes_erased = count <= head_.count / 2;
  const std::uint64_t before = hash_before(first);
  while (count > 0) {
    const std::uint32_t index = seek(first);
    RunEditor run = edit_leaf(path_.leaf, 0);
    const auto erased =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(count, run.count() - index));
    std::uint64_t last = before;
    auto weight =
        static_cast<std::uint64_t>(run.address_of(index + erased) - run.address_of(index)) +
        sizeof(u16le) * erased;
    for (std::uint32_t i = index; i < index + erased; ++i) {
      if (hashes_erased) {
        const std::uint64_t hash = hash_of_encoded(run[i]);
        head_.hash = head_.hash - hash_term(std::exchange(last, hash), hash);
      }
      if (!is_stub({run.address_of(i), 1})) continue;
      weight += weight_of_encoded(run[i]) - sizeof(u16le) - sizeof(ItemStub);
      free_chain(*heap_, stub_of(run[i]));
    }
    head_.weight = head_.weight - weight;
    if (hashes_erased) relink(first + erased, last, before);
    seek(first);  // The next item may lie in another leaf.
    const std::size_t old_bytes = run.bytes();
    run.erase(index, erased);
    head_.count = head_.count - erased;
    count -= erased;
    update_after_change(index, erased, old_bytes);
  }
  if (!hashes_erased) head_.hash = computed_hash();
}

/// Items of the path's leaf, which had `old_bytes`, were erased or replaced at `index`.
void PageTree::update_after_change(std::uint32_t index, std::uint32_t erased,
                                   std::size_t old_bytes) {
  const std::size_t bytes = run_of(heap_->read(path_.leaf)).bytes();
  if (erased == path_.count || (index == 0 && !is_sequence_) ||
      (bytes < kMergedLeafBytesMax && bytes / kMergeStepBytes < old_bytes / kMergeStepBytes)) {
    return update_after_shrinking();
  }
  if (erased != 0) add_to_counts(-std::uint64_t{erased});
}

void PageTree::update_after_shrinking() {
  path_.count = 0;
  for (std::uint32_t level = path_.depth; level > 0; --level) {
    const auto [number, slot] = path_.steps[level - 1];
    Branch& branch = branch_of(heap_->write(number));
    if (count_under(heap_->read(branch.children[slot])) == 0) {
      heap_->free(branch.children[slot]);
      branch.erase(slot, !is_sequence_);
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
  parent.erase(left + 1, !is_sequence_);
  describe(parent, left);
  return true;
}

}  // namespace annulus::statemachine::kv
