// How feature level 2 prices the work of the Lua machine: it samples instructions from a hook, and
// watches allocations for long strings with equal hashes. This misses much work, and serves only to
// give the scripts of that level their results. It must not change.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>

#include "services/lua/core/api.h"

namespace annulus::statemachine::kv::redis::lua {

class Level2VmPrices {
 public:
  /// Begins a run, and installs the hook. That must charge on_hook(), and then call arm().
  void start(lua_State* state, lua_Hook hook);
  /// The price of all instructions since the last call, judged by the one that is about to run.
  static std::uint64_t on_hook(lua_State* state);
  void arm(lua_State* state);

  /// Call this before each allocation. Returns the price of the block that was allocated last.
  std::uint64_t settle();
  void on_new_block(void* block, std::size_t bytes);

 private:
  struct Tally {
    std::uint32_t hash = 0;
    std::uint32_t strings = 0;
  };

  lua_Hook hook_ = nullptr;
  std::uint32_t interval_seed_ = 0;
  const void* block_ = nullptr;
  std::size_t block_bytes_ = 0;
  std::size_t longest_bytes_ = 0;
  std::array<Tally, 512> tallies_{};
};

}  // namespace annulus::statemachine::kv::redis::lua
