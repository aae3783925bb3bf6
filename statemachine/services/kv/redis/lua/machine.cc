#include "statemachine/services/kv/redis/lua/machine.h"

#include <algorithm>

#include "dataplane/result.h"
#include "statemachine/services/kv/redis/lua/power_operator.h"

namespace annulus::statemachine::kv::redis::lua {

Machine::Machine() : c_locale_(newlocale(LC_ALL_MASK, "C", nullptr)) {
  CHECK(c_locale_ != nullptr);
  heap_.set_allowance(kSmallestBudgets.memory_bytes);
  state_ = lua_newstate(allocate, this);
  lua_gc(state_, LUA_GCSTOP, 0);
  lua_atpanic(state_, [](lua_State* /*state*/) {
    CHECK(false && "a Lua error was raised outside a protected call");
    return 0;
  });
  CHECK(has_expected_layout(state_) && "the Lua library must be version 5.1.5");
}

/// The state owns nothing outside its heap, so it need not be closed.
Machine::~Machine() { freelocale(c_locale_); }

Ending Machine::run_erased(const Budgets& budgets, const void* work,
                           void (*call)(const void*, lua_State*)) {
  constexpr std::size_t kRetainedScratchBytes = 1U << 20U;
  heap_.set_allowance(budgets.memory_bytes);
  scratch_bytes_max_ = budgets.memory_bytes;
  instructions_left_ = budgets.instructions;
  interval_seed_ = 0;
  strings_.reset();
  ending_ = Ending::kFinished;
  lua_sethook(state_, on_count, LUA_MASKCOUNT, next_interval());
  const PowerOperatorScope power_operator(*this);
  const locale_t previous = uselocale(c_locale_);
  call_abandonably(work, call);
  uselocale(previous);
  scratch_.clear();
  if (scratch_.capacity() > kRetainedScratchBytes) scratch_.shrink_to_fit();
  return ending_;
}

void Machine::call_abandonably(const void* work, void (*call)(const void*, lua_State*)) {
  if (setjmp(exit_) == 0) call(work, state_);  // NOLINT(cert-err52-cpp)
}

void Machine::abandon(Ending ending) {
  ending_ = ending;
  std::longjmp(exit_, 1);  // NOLINT(cert-err52-cpp)
}

void* Machine::allocate(void* machine, void* block, std::size_t old_bytes, std::size_t new_bytes) {
  if (new_bytes <= old_bytes) return new_bytes == 0 ? nullptr : block;
  Machine& self = *static_cast<Machine*>(machine);
  self.charge(self.strings_.settle());
  void* const grown = self.heap_.grow(block, old_bytes, new_bytes);
  if (grown == nullptr) self.abandon(Ending::kOutOfMemory);
  if (block == nullptr) self.strings_.on_new_block(grown, new_bytes);
  return grown;
}

/// One instruction is a sample for all since the last call.
void Machine::on_count(lua_State* state, lua_Debug* /*event*/) {
  Machine& self = of(state);
  self.charge(static_cast<std::uint64_t>(lua_gethookcount(state)) *
              price_of_next_instruction(state));
  lua_sethook(state, on_count, LUA_MASKCOUNT, self.next_interval());
}

/// The intervals vary, so that the samples reach every instruction of a loop. They shrink as
/// strings grow, so that one unlucky sample does not use up the budget.
int Machine::next_interval() {
  constexpr std::size_t kSampledBytesMax = 64U << 20U;
  const std::size_t most =
      std::clamp<std::size_t>(kSampledBytesMax / (strings_.longest_bytes() + 1), 1, 256);
  interval_seed_ = interval_seed_ * 1'664'525 + 1'013'904'223;
  return static_cast<int>(1 + ((interval_seed_ >> 16U) * most >> 16U));
}

}  // namespace annulus::statemachine::kv::redis::lua
