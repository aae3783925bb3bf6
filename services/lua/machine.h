// A Lua state in a Heap of its own, with the meter of its budgets. Its collector runs only in
// collect_garbage(). Work that exceeds a budget is abandoned by a jump out of Lua, past every
// pcall, and the state is then unusable until an image is restored. Lua's own errors are jumps too,
// so no function that Lua calls may hold an object with a destructor while it calls Lua or
// charge().
#pragma once

#include <clocale>
#include <csetjmp>
#include <cstdint>
#include <string>
#include <vector>

#include "services/kv/work_meter.h"
#include "services/lua/budgets.h"
#include "services/lua/core/api.h"
#include "services/lua/heap.h"
#include "services/replayed/level2_vm_prices.h"

namespace annulus::statemachine::kv::redis::lua {

class Bridge;
struct FunctionRegistry;

/// A whole Lua state, from which runs begin.
struct Image {
  std::string_view bytes() const { return {memory.data(), memory.size()}; }

  std::vector<char> memory;
  /// The lines of `memory` that a run may change without noting it.
  Heap::Lines untracked;
  int string_buckets = 0;
  std::uint64_t number = 0;  // No other image of the machine has the same.
};

/// Prices, and the order and sizes of all allocations, decide where a budget ends a script and in
/// which order `pairs` visits keys that are tables. Changing them needs a new feature level.
class Machine {
 public:
  explicit Machine(Pricing pricing);
  Machine(const Machine&) = delete;
  Machine& operator=(const Machine&) = delete;
  ~Machine();

  /// The machine whose run() this thread is in.
  static Machine& running() { return *running_; }
  Pricing pricing() const { return pricing_; }

  /// Calls `work(state)` in the C locale. It must not raise a Lua error outside a protected call.
  template <typename Work>
  Ending run(const Budgets& budgets, const Work& work) {
    return run_erased(budgets, &work, [](const void* erased, lua_State* state) {
      (*static_cast<const Work*>(erased))(state);
    });
  }
  Image save();
  /// If the last run began from the same image, this copies only what that run may have changed.
  void restore(const Image& image);
  /// Makes the next restore() copy this object.
  template <typename Object>
  void note_write(const Object* object) {
    constexpr std::size_t kBytes = sizeof(Object);  // NOLINT(bugprone-sizeof-expression)
    static_assert(kBytes <= Heap::kLineBytes);
    heap_.note_write(object, kBytes);
  }
  /// Returns the memory of a large script to the system. The next call must be restore().
  void trim() {
    if (heap_.trim()) intact_image_ = 0;
  }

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
  /// Counts work in the unit of the work meter, which feature level 2 ignores.
  static void spend(std::uint64_t work) {
    count_work(work);
    if (work_left < 0) [[unlikely]]
      running_->abandon(Ending::kOutOfInstructions);
  }
  /// Counts instructions at every level.
  void charge(std::uint64_t instructions) {
    if (pricing_ == Pricing::kMetered) return spend(instructions * kInstructionWork);
    if (instructions > level2_instructions_left_) abandon(Ending::kOutOfInstructions);
    level2_instructions_left_ -= instructions;
  }
  /// Collects garbage if enough has been allocated, and if no C function is running but the caller.
  /// All values that the caller still needs must be on its stack.
  void collect_garbage(lua_State* state) {
    if (heap_.allocated_bytes() >= collect_at_) [[unlikely]] {
      collect(state);
    }
  }
  [[noreturn]] void abandon(Ending ending);
  /// The memory of all TextBuilders, for one that is going to use `bytes` of it.
  std::string& scratch(std::size_t bytes) {
    if (bytes > memory_bytes_max_) abandon(Ending::kOutOfMemory);
    return scratch_;
  }

 private:
  static void* allocate(void* machine, void* block, std::size_t old_bytes, std::size_t new_bytes);
  static void on_level2_hook(lua_State* state, lua_Debug* event);

  Ending run_erased(const Budgets& budgets, const void* work,
                    void (*call)(const void*, lua_State*));
  void call_abandonably(const void* work, void (*call)(const void*, lua_State*));
  void* reallocate(void* block, std::size_t old_bytes, std::size_t new_bytes);
  void collect(lua_State* state);

  [[gnu::tls_model("initial-exec")]] static inline thread_local constinit Machine* running_ =
      nullptr;

  const Pricing pricing_;
  Heap heap_;
  Level2VmPrices level2_prices_;
  locale_t c_locale_;
  lua_State* state_ = nullptr;
  Bridge* bridge_ = nullptr;
  FunctionRegistry* registry_ = nullptr;
  std::size_t sealed_bytes_ = 0;
  std::uint64_t images_saved_ = 0;
  /// The heap knows where it differs from this image, unless strings were rehashed.
  std::uint64_t intact_image_ = 0;
  std::uint64_t level2_instructions_left_ = 0;
  std::string scratch_;
  std::size_t memory_bytes_max_ = 0;
  std::size_t collect_at_ = 0;
  Ending ending_ = Ending::kFinished;
  std::jmp_buf exit_{};
};

}  // namespace annulus::statemachine::kv::redis::lua
