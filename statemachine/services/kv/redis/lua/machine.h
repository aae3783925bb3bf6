// A Lua state in a Heap of its own, with the meter of its budgets. Its collector never runs. Work
// that exceeds a budget is abandoned by a jump out of Lua, past every pcall, and the state is then
// unusable until an image is restored. Lua's own errors are jumps too, so no function that Lua
// calls may hold an object with a destructor while it calls Lua or charge().
#pragma once

#include <clocale>
#include <csetjmp>
#include <cstdint>
#include <lua5.1/lua.hpp>
#include <string>
#include <string_view>

#include "statemachine/services/kv/redis/lua/budgets.h"
#include "statemachine/services/kv/redis/lua/heap.h"
#include "statemachine/services/kv/redis/lua/hidden_work.h"

namespace annulus::statemachine::kv::redis::lua {

class Bridge;
struct FunctionRegistry;

enum class Ending : std::uint8_t { kFinished, kOutOfInstructions, kOutOfMemory };

/// Prices, and the order and sizes of all allocations, decide where a budget ends a script and in
/// which order `pairs` visits keys that are tables. Changing them needs a new feature level.
class Machine {
 public:
  Machine();
  Machine(const Machine&) = delete;
  Machine& operator=(const Machine&) = delete;
  ~Machine();

  static Machine& of(lua_State* state) {
    void* machine = nullptr;
    lua_getallocf(state, &machine);
    return *static_cast<Machine*>(machine);
  }

  /// Calls `work(state)` in the C locale. It must not raise a Lua error outside a protected call.
  template <typename Work>
  Ending run(const Budgets& budgets, const Work& work) {
    return run_erased(budgets, &work, [](const void* erased, lua_State* state) {
      (*static_cast<const Work*>(erased))(state);
    });
  }
  Heap& heap() { return heap_; }

  /// The tables that exist now are those that scripts must not change.
  void seal() { sealed_bytes_ = heap_.image().size(); }
  bool is_sealed(const void* object) const { return Heap::offset_of(object) < sealed_bytes_; }

  /// The way to the commands for the script that is running. It is null while the top-level code
  /// of a library runs, and only then is there a registry.
  Bridge* bridge() { return bridge_; }
  void set_bridge(Bridge* bridge) { bridge_ = bridge; }
  FunctionRegistry* registry() { return registry_; }
  void set_registry(FunctionRegistry* registry) { registry_ = registry; }

  // These may be called only within run(), and do not return if a budget is exceeded.
  void charge(std::uint64_t instructions) {
    if (instructions > instructions_left_) abandon(Ending::kOutOfInstructions);
    instructions_left_ -= instructions;
  }
  /// The memory of all TextBuilders, for one that is going to use `bytes` of it.
  std::string& scratch(std::size_t bytes) {
    if (bytes > scratch_bytes_max_) abandon(Ending::kOutOfMemory);
    return scratch_;
  }

 private:
  static void* allocate(void* machine, void* block, std::size_t old_bytes, std::size_t new_bytes);
  static void on_count(lua_State* state, lua_Debug* event);

  Ending run_erased(const Budgets& budgets, const void* work,
                    void (*call)(const void*, lua_State*));
  void call_abandonably(const void* work, void (*call)(const void*, lua_State*));
  [[noreturn]] void abandon(Ending ending);
  int next_interval();

  Heap heap_;
  StringWatch strings_;
  locale_t c_locale_;
  lua_State* state_ = nullptr;
  Bridge* bridge_ = nullptr;
  FunctionRegistry* registry_ = nullptr;
  std::size_t sealed_bytes_ = 0;
  std::uint64_t instructions_left_ = kLargestBudgets.instructions;
  std::uint32_t interval_seed_ = 0;
  std::string scratch_;
  std::size_t scratch_bytes_max_ = 0;
  Ending ending_ = Ending::kFinished;
  std::jmp_buf exit_{};
};

}  // namespace annulus::statemachine::kv::redis::lua
