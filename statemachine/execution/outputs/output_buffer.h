// The outputs that one worker has produced for one descriptor. That worker writes it, and the
// sequencer's core reads it once all workers have finished the descriptor.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <vector>

namespace annulus::statemachine {

struct alignas(64) OutputBuffer {
  /// If the buffers of a descriptor weigh more than this together, all of its outputs are lost.
  static constexpr std::uint64_t kWeightMax = 128U << 20U;
  /// An output weighs its bytes and this much.
  static constexpr std::uint64_t kItemWeight = 24;
  static constexpr std::size_t kRetainedBytes = 64U << 10U;

  struct Item {
    /// The command's offset in the batch, its offset in a body that came in pieces, and the rank.
    std::array<std::uint32_t, 3> order{};
    std::uint32_t offset = 0;
    std::uint32_t size = 0;
    std::uint8_t service = 0;
  };

  struct Mark {
    std::size_t items = 0;
    std::size_t bytes = 0;
    std::uint64_t weight = 0;
  };

  Mark mark() const { return {items.size(), bytes.size(), weight}; }
  /// Drops the outputs since `to`, because their writes were taken back.
  void rewind(const Mark& to) {
    items.resize(to.items);
    bytes.resize(to.bytes);
    weight = to.weight;
  }
  /// It does not write to an empty buffer, whose cache line then stays with its worker.
  void clear() {
    if (weight == 0 && bytes.capacity() <= kRetainedBytes) return;
    if (bytes.capacity() > kRetainedBytes) *this = OutputBuffer();
    rewind({});
  }

  std::vector<Item> items;
  std::vector<std::byte> bytes;
  std::uint64_t weight = 0;  // It also counts the outputs beyond kWeightMax, which are not stored.
};

}  // namespace annulus::statemachine
