#include "services/kv/collections/tree_pages.h"

#include <algorithm>
#include <numeric>
#include <utility>

#include "dataplane/hash.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {
namespace {

/// The whole key, or as much of it as a stub has.
std::string_view known_key(std::string_view encoded) {
  if (!is_stub(encoded)) return decode_item(encoded).key;
  const ItemStub& stub = stub_of(encoded);
  return {stub.key_prefix.data(), std::min<std::size_t>(stub.key_bytes, stub.key_prefix.size())};
}

}  // namespace

KeyPrefix prefix_of(std::string_view key) {
  KeyPrefix prefix{};
  key.copy(prefix.data(), prefix.size());
  return prefix;
}

void Branch::insert(std::uint32_t slot, PageNumber child, bool has_keys) {
  const auto open = [&](auto& all) {
    std::copy_backward(all.begin() + slot, all.begin() + size, all.begin() + size + 1);
  };
  open(counts);
  open(children);
  prefixes[size] = {};
  if (has_keys) open(prefixes);
  counts[slot] = 0;
  children[slot] = child;
  ++size;
}

void Branch::erase(std::uint32_t slot, bool has_keys) {
  const auto close = [&](auto& all) {
    std::copy(all.begin() + slot + 1, all.begin() + size, all.begin() + slot);
  };
  total -= counts[slot];
  close(counts);
  close(children);
  if (has_keys) close(prefixes);
  --size;
}

void Branch::take(Branch& other, std::uint32_t first) {
  const std::uint32_t moved = other.size - first;
  const std::uint64_t items = std::accumulate(other.counts.begin() + first,
                                              other.counts.begin() + other.size, std::uint64_t{0});
  std::copy_n(other.counts.begin() + first, moved, counts.begin() + size);
  std::copy_n(other.children.begin() + first, moved, children.begin() + size);
  std::copy_n(other.prefixes.begin() + first, moved, prefixes.begin() + size);
  size += moved;
  total += items;
  other.size -= moved;
  other.total -= items;
}

std::uint64_t count_under(const Page& page) {
  return page.kind == PageKind::kLeaf ? run_of(page).count() : branch_of(page).total;
}

KeyPrefix prefix_under(const Page& page) {
  static_assert(sizeof(KeyPrefix) <= sizeof(ItemStub::key_prefix));
  return page.kind == PageKind::kLeaf ? prefix_of(known_key(run_of(page)[0]))
                                      : branch_of(page).prefixes[0];
}

std::uint64_t hash_of_item(const Item& item) {
  const std::uint64_t of_key = item.key.empty() ? 0 : dataplane::hash_bytes(as_bytes(item.key));
  return dataplane::hash_bytes(as_bytes(item.value), of_key);
}

std::uint64_t hash_of_encoded(std::string_view encoded) {
  return is_stub(encoded) ? stub_of(encoded).hash.get() : hash_of_item(decode_item(encoded));
}

std::size_t weight_of_encoded(std::string_view encoded) {
  if (!is_stub(encoded)) return sizeof(u16le) + encoded.size();
  return item_weight(stub_of(encoded).key_bytes, stub_of(encoded).value_bytes);
}

std::uint64_t hash_in_sequence(std::uint64_t before, std::uint64_t hash) {
  const u64le wire = hash;
  return dataplane::hash_bytes(std::as_bytes(std::span{&wire, 1}), before);
}

ItemStub write_chain(PageHeap& heap, const Item& item) {
  ItemStub stub{.key_bytes = static_cast<std::uint32_t>(item.key.size()),
                .value_bytes = static_cast<std::uint32_t>(item.value.size()),
                .hash = hash_of_item(item)};
  item.key.copy(stub.key_prefix.data(), stub.key_prefix.size());
  Item rest = item;
  for (Page* last = nullptr; !rest.key.empty() || !rest.value.empty();) {
    const std::size_t bytes = std::min(rest.key.size() + rest.value.size(), kPageContentBytesMax);
    Page& page = heap.allocate(PageKind::kChain, bytes);
    const std::size_t of_key = rest.key.copy(page.content(), bytes);
    rest.key.remove_prefix(of_key);
    rest.value.remove_prefix(rest.value.copy(page.content() + of_key, bytes - of_key));
    if (last == nullptr) {
      stub.first_page = page.number;
    } else {
      last->next = page.number;
    }
    last = &page;
  }
  return stub;
}

void free_chain(PageHeap& heap, const ItemStub& stub) {
  for (PageNumber number = stub.first_page; number != kNoPage;) {
    heap.free(std::exchange(number, heap.read(number).next));
  }
}

[[gnu::noinline]] std::string_view read_chain(const PageHeap& heap, const ItemStub& stub,
                                              std::size_t bytes, std::string& scratch) {
  if (bytes <= kPageContentBytesMax) return {heap.read(stub.first_page).content(), bytes};
  scratch.clear();
  scratch.reserve(bytes);
  for (PageNumber number = stub.first_page; scratch.size() < bytes;) {
    const Page& page = heap.read(number);
    scratch.append(page.content(), std::min(bytes - scratch.size(), kPageContentBytesMax));
    number = page.next;
  }
  return scratch;
}

Item read_item(const PageHeap& heap, std::string_view encoded, std::string& scratch) {
  if (!is_stub(encoded)) return decode_item(encoded);
  const ItemStub& stub = stub_of(encoded);
  const std::string_view all =
      read_chain(heap, stub, std::size_t{stub.key_bytes} + stub.value_bytes, scratch);
  return {all.substr(0, stub.key_bytes), all.substr(stub.key_bytes)};
}

int compare_key(const PageHeap& heap, std::string_view encoded, std::string_view key) {
  const std::string_view known = known_key(encoded);
  if (!is_stub(encoded) || known.size() == stub_of(encoded).key_bytes || !key.starts_with(known)) {
    return known.compare(key);
  }
  const ItemStub& stub = stub_of(encoded);
  std::string scratch;
  // One byte more than `key` has is enough to decide.
  const std::size_t bytes = std::min<std::size_t>(stub.key_bytes, key.size() + 1);
  return read_chain(heap, stub, bytes, scratch).compare(key);
}

}  // namespace annulus::statemachine::kv
