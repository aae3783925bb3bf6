#include "services/btree/btree_directory.h"

#include <sys/mman.h>

#include "dataplane/mapping.h"

namespace annulus::statemachine::btree {

/// A directory fills more than a quarter of its block, but for the smallest, of which each class
/// has one at most. So no order ever has more blocks than would hold four times all places.
PlaceMemory::PlaceMemory(std::uint32_t places)
    : bytes_((std::uint64_t{4} * places * static_cast<std::uint32_t>(std::bit_width(places)) +
              (std::uint64_t{kKeyClasses} << kOrderLeast)) /
             (1 << kOrderLeast) * kUnitBytes),
      base_(dataplane::map_memory(bytes_)) {}

PlaceMemory::~PlaceMemory() { munmap(base_, bytes_); }

std::uint64_t* PlaceMemory::take(std::uint32_t order) {
  const auto block = [this](std::uint64_t unit) {
    return reinterpret_cast<std::uint64_t*>(base_ + unit * kUnitBytes);
  };
  std::atomic<std::uint64_t>& freed = freed_[order];
  std::uint64_t top = freed.load(std::memory_order_acquire);  // pairs with give_back()
  while (static_cast<std::uint32_t>(top) != 0) {
    std::uint64_t* const first = block(static_cast<std::uint32_t>(top) - 1);
    const std::uint64_t rest = std::atomic_ref(*first).load(std::memory_order_relaxed);
    if (freed.compare_exchange_weak(top, ((top >> 32) + 1) << 32 | static_cast<std::uint32_t>(rest),
                                    std::memory_order_acquire)) {
      return first;
    }
  }
  const std::uint64_t units = std::uint64_t{1} << (order - kOrderLeast);
  const std::uint64_t unit = next_.fetch_add(units, std::memory_order_relaxed);
  CHECK((unit + units) * kUnitBytes <= bytes_);
  return block(unit);
}

void PlaceMemory::give_back(std::uint64_t* block, std::uint32_t order) {
  const auto offset = static_cast<std::uint64_t>(reinterpret_cast<std::byte*>(block) - base_);
  std::atomic<std::uint64_t>& freed = freed_[order];
  std::uint64_t top = freed.load(std::memory_order_relaxed);
  do {
    std::atomic_ref(*block).store(static_cast<std::uint32_t>(top), std::memory_order_relaxed);
  } while (!freed.compare_exchange_weak(top, ((top >> 32) + 1) << 32 | (offset / kUnitBytes + 1),
                                        std::memory_order_release));  // pairs with take()
}

/// To a block of another order, which holds all.
void KeyClass::move(PlaceMemory& memory, std::uint32_t to_order) {
  std::uint64_t* const fresh = memory.take(to_order);
  auto* const fresh_ids = reinterpret_cast<SegmentId*>(fresh + (std::size_t{1} << to_order));
  if (size > 1) std::copy(first_keys + 1, first_keys + size, fresh + 1);
  std::fill(fresh + std::max(size, 1u), fresh + (std::size_t{1} << to_order), kLastKey);
  std::copy(ids, ids + size, fresh_ids);
  if (first_keys != nullptr) memory.give_back(first_keys, order);
  first_keys = fresh;
  ids = fresh_ids;
  order = static_cast<std::uint8_t>(to_order);
}

void KeyClass::insert(PlaceMemory& memory, std::uint32_t index, std::uint64_t first_key,
                      SegmentId id) {
  CHECK(index <= size && (index > 0 || size == 0));
  if (size == 1u << order) move(memory, std::max<std::uint32_t>(order + 1, memory.kOrderLeast));
  if (index > 0) {
    std::copy_backward(first_keys + index, first_keys + size, first_keys + size + 1);
    std::copy_backward(ids + index, ids + size, ids + size + 1);
    first_keys[index] = first_key;
  }
  ids[index] = id;
  steps = static_cast<std::uint8_t>(std::bit_width(size++));
  ++version;
}

void KeyClass::erase(PlaceMemory& memory, std::uint32_t index) {
  CHECK(index > 0 && index < size);
  std::copy(first_keys + index + 1, first_keys + size, first_keys + index);
  std::copy(ids + index + 1, ids + size, ids + index);
  first_keys[--size] = kLastKey;
  steps = static_cast<std::uint8_t>(std::bit_width(size - 1));
  ++version;
  if (order > memory.kOrderLeast && size <= 1u << order >> 2) move(memory, order - 1u);
}

void KeyClass::clear(PlaceMemory& memory) {
  if (first_keys != nullptr) memory.give_back(first_keys, order);
  hash = {};
  weight = entries = 0;
  first_keys = nullptr;
  ids = &only;
  size = 0;
  order = steps = 0;
  ++version;
}

}  // namespace annulus::statemachine::btree
