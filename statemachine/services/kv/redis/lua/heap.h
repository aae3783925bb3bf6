// The memory of one Lua state. Blocks are taken in sequence and never reused, so the used part is
// an image of the whole state, and copying an image back undoes everything that has happened since.
// The low 32 bits of an address, which are what Lua hashes, are the block's offset.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis::lua {

class Heap {
 public:
  /// Reserves addresses only. Memory is committed as it is used.
  Heap();
  Heap(const Heap&) = delete;
  Heap& operator=(const Heap&) = delete;
  ~Heap();

  /// Allows `bytes` more than are in use now.
  void set_allowance(std::size_t bytes);
  /// Allocates a block if `block` is null, and otherwise enlarges it. Returns null if that exceeds
  /// the allowance.
  void* grow(void* block, std::size_t old_bytes, std::size_t new_bytes);

  std::string_view image() const { return {base_, used_}; }
  /// `image` is a copy of an earlier image() of this heap.
  void restore(std::string_view image);
  /// Returns the memory of a large script to the system. The content is lost.
  void trim();

  static std::uint32_t offset_of(const void* block) {
    return static_cast<std::uint32_t>(reinterpret_cast<std::uintptr_t>(block));
  }

 private:
  void commit(std::size_t bytes);

  char* base_ = nullptr;
  std::size_t used_ = 0;
  std::size_t used_max_ = 0;
  std::size_t committed_ = 0;
};

}  // namespace annulus::statemachine::kv::redis::lua
