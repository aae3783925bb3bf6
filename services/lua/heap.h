// The memory of one Lua state. Blocks are taken in sequence, so the used part is an image of the
// whole state, and copying an image back undoes everything that has happened since. Freed blocks
// are reused only by a script that has grown large. The low 32 bits of an address, which are what
// Lua hashes, are the block's offset.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

namespace annulus::statemachine::kv::redis::lua {

class Heap {
 public:
  /// Writes are tracked in lines of this size.
  static constexpr std::size_t kLineBytes = 64;
  /// One bit for each line of an image.
  using Lines = std::vector<std::uint64_t>;

  /// Reserves addresses only. Memory is committed as it is used.
  Heap();
  Heap(const Heap&) = delete;
  Heap& operator=(const Heap&) = delete;
  ~Heap();

  /// Begins a run, which may use `bytes` more than are in use now.
  void set_allowance(std::size_t bytes);
  /// Allocates a block if `block` is null, and otherwise enlarges it. Returns null if that exceeds
  /// the allowance.
  void* grow(void* block, std::size_t old_bytes, std::size_t new_bytes);
  /// Does what grow() does for a new block, or returns null if that takes more than moving the end.
  void* try_append(std::size_t bytes);
  void free(void* block, std::size_t bytes) {
    if (reused_from_ != 0) [[unlikely]] {
      keep_for_reuse(block, bytes);
    }
  }
  /// For the rest of the run, blocks that it has allocated and freed are used again.
  void begin_reuse();
  /// The sum over all calls of grow() in this run.
  std::size_t allocated_bytes() const { return allocated_; }

  std::string_view image() const { return {base_, used_}; }
  /// `image` is a copy of an earlier image() of this heap.
  void restore(std::string_view image);
  /// Restores the same image as the last restore(), but copies only `untracked` and the lines for
  /// which note_write() has been called since.
  void restore_written(std::string_view image, const Lines& untracked);
  /// `bytes` is at most kLineBytes. An address outside the heap does no harm.
  void note_write(const void* address, std::size_t bytes) {
    if (offset_of(address) >= restored_bytes_) return;
    add_line_at(written_, offset_of(address));
    add_line_at(written_, offset_of(address) + bytes - 1);
  }
  /// The lines of image() in which these blocks lie.
  Lines lines_of(std::span<const std::string_view> blocks) const;
  /// Returns the memory of a large script to the system. Returns true if it has, and
  /// the content is then lost.
  bool trim();

  static std::uint32_t offset_of(const void* block) {
    return static_cast<std::uint32_t>(reinterpret_cast<std::uintptr_t>(block));
  }

 private:
  /// There is one for each multiple of 8 up to 512, and then four for each power of two.
  static constexpr std::size_t kSizeClasses = 64 + 4 * 23;

  static void add_line_at(Lines& lines, std::size_t offset) {
    lines[offset / kLineBytes / 64] |= std::uint64_t{1} << (offset / kLineBytes % 64);
  }
  void commit(std::size_t bytes);
  void* grow_with_reuse(void* block, std::size_t old_bytes, std::size_t new_bytes);
  void* take(std::size_t offset, std::size_t bytes);
  void keep_for_reuse(void* block, std::size_t bytes);

  char* base_ = nullptr;
  std::size_t used_ = 0;
  std::size_t used_max_ = 0;
  std::size_t committed_ = 0;
  std::size_t image_bytes_ = 0;  // when the run began
  std::size_t allocated_ = 0;
  std::size_t restored_bytes_ = 0;
  Lines written_;
  /// Blocks from this offset on have the size of their class. It is 0 unless blocks are reused.
  std::size_t reused_from_ = 0;
  /// The offset of the first free block of each class, which holds that of the next one, or 0.
  std::array<std::uint32_t, kSizeClasses> free_blocks_{};
};

}  // namespace annulus::statemachine::kv::redis::lua
