// What the pages of a counted B+tree hold. A leaf is an item run. A branch lists its children, with
// the number of items under each and the beginning of the first key there. A chain holds the key
// and the value of one long item.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "services/kv/collections/item_run.h"
#include "services/kv/collections/page_heap.h"

namespace annulus::statemachine::kv {

/// A longer item goes into a chain, so that a leaf has room for at least three.
constexpr std::size_t kLeafItemBytesMax = 1'300;
static_assert(sizeof(u16le) + 3 * (sizeof(u16le) + kLeafItemBytesMax) <= kNodeBytes);
/// A branch splits only when it is full, so no tree that fits into memory comes near this.
constexpr std::uint32_t kTreeDepthMax = 12;

/// The first bytes of a key, padded with zeros. If two differ, their keys compare in the same way.
using KeyPrefix = std::array<char, 20>;
KeyPrefix prefix_of(std::string_view key);

struct Branch {
  static constexpr std::uint32_t kChildrenMax = 126;

  std::uint64_t total;  // of `counts`
  std::uint32_t size;
  std::uint32_t zero;
  std::array<std::uint64_t, kChildrenMax> counts;
  std::array<PageNumber, kChildrenMax> children;
  std::array<KeyPrefix, kChildrenMax> prefixes;

  /// The new child has no items until it is described. Without keys, all prefixes are zero.
  void insert(std::uint32_t slot, PageNumber child, bool has_keys);
  void erase(std::uint32_t slot, bool has_keys);
  /// Moves the children of `other` from `first` on to the end of this branch.
  void take(Branch& other, std::uint32_t first);
};
static_assert(sizeof(Branch) <= kNodeBytes);

inline const Branch& branch_of(const Page& page) {
  return *reinterpret_cast<const Branch*>(page.content());
}
inline Branch& branch_of(Page& page) { return *reinterpret_cast<Branch*>(page.content()); }
inline RunView run_of(const Page& page) { return RunView(page.content() + page.run_offset); }

/// The number of items in or under a leaf or a branch, and the prefix of the first one's key.
std::uint64_t count_under(const Page& page);
KeyPrefix prefix_under(const Page& page);

std::uint64_t hash_of_item(const Item& item);
std::uint64_t hash_of_encoded(std::string_view encoded);
std::size_t weight_of_encoded(std::string_view encoded);
/// What an item of a list adds to the hash of its tree. `before` is 0 for the first item.
std::uint64_t hash_in_sequence(std::uint64_t before, std::uint64_t hash);

ItemStub write_chain(PageHeap& heap, const Item& item);
void free_chain(PageHeap& heap, const ItemStub& stub);
/// Returns the first `bytes` of a chain. They lie in `scratch` if they are not in one page.
std::string_view read_chain(const PageHeap& heap, const ItemStub& stub, std::size_t bytes,
                            std::string& scratch);
Item read_item(const PageHeap& heap, std::string_view encoded, std::string& scratch);
/// Compares the key of an item in a leaf with `key`, as memcmp() does.
int compare_key(const PageHeap& heap, std::string_view encoded, std::string_view key);

}  // namespace annulus::statemachine::kv
