// Prices the work inside the Lua machine that does not show in its count of instructions. Only this
// file relies on private structures of Lua 5.1, whose last release is 5.1.5, and it only reads
// them.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <lua5.1/lua.hpp>

namespace annulus::statemachine::kv::redis::lua {

/// Whether the library has the layout that this file expects.
bool has_expected_layout(lua_State* state);

/// For the count hook: what the instruction that is about to run costs. It is more than 1 if that
/// concatenates, compares or converts strings, or passes on very many values.
std::uint64_t price_of_next_instruction(lua_State* state);

/// Lua hashes at most 32 bytes of a string, and compares a new string with all that have its hash.
/// So many long strings that are nearly equal take quadratic time. This finds them among the blocks
/// that Lua allocates.
class StringWatch {
 public:
  void reset();
  /// Call this before each allocation. Returns the price of the block that was allocated last.
  std::uint64_t settle();
  void on_new_block(void* block, std::size_t bytes);
  std::size_t longest_bytes() const { return longest_bytes_; }

 private:
  struct Tally {
    std::uint32_t hash = 0;
    std::uint32_t strings = 0;
  };

  const void* block_ = nullptr;
  std::size_t block_bytes_ = 0;
  std::size_t longest_bytes_ = 0;
  std::array<Tally, 512> tallies_{};
};

}  // namespace annulus::statemachine::kv::redis::lua
