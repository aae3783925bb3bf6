#include "services/kv/collections/tree_move.h"

#include <cstring>
#include <vector>

#include "services/kv/collections/tree_pages.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {
namespace {

/// Lists all pages of a tree, and where the number of each is written.
class TreeOutline {
 public:
  TreeOutline(const PageHeap& heap, const TreeHead& head) : heap_(heap) {
    pages_.push_back(head.root);
    std::uint64_t weight_in_leaves = 0;
    std::uint32_t first_leaf = 0;
    for (std::uint32_t i = 0; i < pages_.size(); ++i) {
      heap_.prefetch_ahead(pages_, i);
      const Page& page = heap_.read(pages_[i]);
      if (page.kind == PageKind::kLeaf) {
        weight_in_leaves += run_of(page).bytes() - sizeof(u16le);
        continue;
      }
      first_leaf = i + 1;
      const Branch& branch = branch_of(page);
      add(i, page, &branch.children[0], branch.size);
    }
    add_chains(first_leaf, head.weight - weight_in_leaves);
  }

  /// The root comes first.
  std::vector<PageNumber>& pages() { return pages_; }
  /// Makes the pages refer to each other by the numbers that pages() has now.
  void relink(PageHeap& heap) const {
    const PageNumber* next = pages_.data() + 1;
    for (const References& each : references_) {
      auto* const page = reinterpret_cast<char*>(&heap.write(pages_[each.page]));
      std::memcpy(page + each.offset, next, each.count * sizeof(PageNumber));
      next += each.count;
    }
  }

 private:
  /// Page numbers that lie side by side in one page.
  struct References {
    std::uint32_t page;  // an index into `pages_`
    std::uint32_t offset;
    std::uint32_t count;
  };

  /// `count` numbers begin at `first`. They lie in `page`, which has this index.
  void add(std::uint32_t index, const Page& page, const void* first, std::uint32_t count = 1) {
    const auto offset = static_cast<const char*>(first) - reinterpret_cast<const char*>(&page);
    references_.push_back({index, static_cast<std::uint32_t>(offset), count});
    const std::size_t known = pages_.size();
    pages_.resize(known + count);
    std::memcpy(pages_.data() + known, first, count * sizeof(PageNumber));
  }

  /// `weight` is what the leaves do not hold, so no item is read if there is no long one.
  void add_chains(std::uint32_t first_leaf, std::uint64_t weight) {
    const std::size_t first_chain = pages_.size();
    for (std::uint32_t i = first_leaf; i < first_chain && weight != 0; ++i) {
      const Page& leaf = heap_.read(pages_[i]);
      const RunView run = run_of(leaf);
      for (std::uint32_t item = 0; item < run.count(); ++item) {
        if (!is_stub(run[item])) continue;
        weight -= weight_of_encoded(run[item]) - sizeof(u16le) - sizeof(ItemStub);
        add(i, leaf, &stub_of(run[item]).first_page);
      }
    }
    for (auto i = static_cast<std::uint32_t>(first_chain); i < pages_.size(); ++i) {
      const Page& page = heap_.read(pages_[i]);
      if (page.next != kNoPage) add(i, page, &page.next);
    }
  }

  const PageHeap& heap_;
  std::vector<PageNumber> pages_;
  std::vector<References> references_;  // to all pages but the root
};

}  // namespace

void move_tree(KvTable& table, KvTable::Owner& owner, Bytes from, std::uint64_t from_hash,
               Bytes to) {
  const std::uint64_t to_hash = table.place_hash(to);
  const KvEntry& entry = *table.find_even_expired(table.locate(from_hash), from);
  TimedTreeHead value{*entry.tree(), {}};
  if (entry.has_field_times()) value.times = field_times_in(entry.tail());
  TreeHead& head = value.tree;
  const std::size_t value_bytes = entry.tail_bytes;
  const Extension extension = entry.extension();
  table.store_collection(owner, table.locate(from_hash), from, {}, extension);
  if (class_of(from_hash) != class_of(to_hash)) {
    count_work(head.weight.get());
    PageHeap& source = table.trees()[class_of(from_hash)].heap();
    PageHeap& target = table.trees()[class_of(to_hash)].heap();
    TreeOutline outline(source, head);
    source.hand_over(outline.pages(), target);
    outline.relink(target);
    target.tidy();
    head.root = outline.pages()[0];
  }
  table.store_collection(owner, table.locate(to_hash), to, object_bytes(value).first(value_bytes),
                         extension);
}

}  // namespace annulus::statemachine::kv
