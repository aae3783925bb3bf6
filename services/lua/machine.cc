#include "services/lua/machine.h"

#include <algorithm>

#include "dataplane/result.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// How much a script may allocate between two collections. The blocks that a collection frees serve
/// only their own size class, so a short interval keeps the heap small.
std::size_t collection_interval(std::size_t budget_bytes, std::size_t live_bytes) {
  return std::clamp(live_bytes / 2, budget_bytes / 64, budget_bytes / 8);
}

std::size_t bytes_in_use(lua_State* state) {
  return std::size_t{1'024} * static_cast<std::size_t>(lua_gc(state, LUA_GCCOUNT, 0));
}

constexpr std::uint64_t kCollectionWorkPerByte = 4;
constexpr std::uint64_t allocation_work(std::size_t bytes) { return kInstructionWork + bytes / 2; }

}  // namespace

Machine::Machine(Pricing pricing)
    : pricing_(pricing), c_locale_(newlocale(LC_ALL_MASK, "C", nullptr)) {
  CHECK(c_locale_ != nullptr);
  const Ending ending = run(kSmallestBudgets, [this](lua_State* /*none*/) {
    state_ = lua_newstate(allocate, this);
    lua_gc(state_, LUA_GCSTOP, 0);
    lua_atpanic(state_, [](lua_State* /*state*/) {
      CHECK(false && "a Lua error was raised outside a protected call");
      return 0;
    });
  });
  CHECK(ending == Ending::kFinished);
}

/// The state owns nothing outside its heap, so it need not be closed.
Machine::~Machine() { freelocale(c_locale_); }

Image Machine::save() {
  const std::string_view state = heap_.image();
  return {.memory = {state.begin(), state.end()},
          .untracked = heap_.lines_of(list_untracked_blocks(state_)),
          .string_buckets = count_string_buckets(state_),
          .number = ++images_saved_};
}

void Machine::restore(const Image& image) {
  const bool is_intact =
      intact_image_ == image.number && count_string_buckets(state_) == image.string_buckets;
  is_intact ? heap_.restore_written(image.bytes(), image.untracked) : heap_.restore(image.bytes());
  intact_image_ = image.number;
}

Ending Machine::run_erased(const Budgets& budgets, const void* work,
                           void (*call)(const void*, lua_State*)) {
  constexpr std::size_t kRetainedScratchBytes = 1U << 20U;
  heap_.set_allowance(budgets.memory_bytes);
  memory_bytes_max_ = budgets.memory_bytes;
  collect_at_ =
      pricing_ == Pricing::kMetered ? collection_interval(memory_bytes_max_, 0) : SIZE_MAX;
  ending_ = Ending::kFinished;
  running_ = this;
  if (pricing_ == Pricing::kMetered) {
    work_left = static_cast<std::int64_t>(budgets.instructions * kInstructionWork);
  } else {
    work_left = INT64_MAX;
    level2_instructions_left_ = budgets.instructions;
    if (state_ != nullptr) level2_prices_.start(state_, on_level2_hook);
  }
  const locale_t previous = uselocale(c_locale_);
  call_abandonably(work, call);
  uselocale(previous);
  running_ = nullptr;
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

/// Libraries hold strings that are not on the stack while they call back into the script.
void Machine::collect(lua_State* state) {
  if (state != state_ || nested_c_calls(state) != 1) return;
  spend(kCollectionWorkPerByte * bytes_in_use(state));
  intact_image_ = 0;
  heap_.begin_reuse();
  lua_gc(state, LUA_GCCOLLECT, 0);
  lua_gc(state, LUA_GCSTOP, 0);
  collect_at_ =
      heap_.allocated_bytes() + collection_interval(memory_bytes_max_, bytes_in_use(state));
}

void* Machine::allocate(void* machine, void* block, std::size_t old_bytes, std::size_t new_bytes) {
  Machine& self = *static_cast<Machine*>(machine);
  const bool is_usual = block == nullptr && new_bytes != 0 && self.pricing_ == Pricing::kMetered;
  void* const appended = is_usual ? self.heap_.try_append(new_bytes) : nullptr;
  if (appended == nullptr) return self.reallocate(block, old_bytes, new_bytes);
  spend(allocation_work(new_bytes));
  return appended;
}

/// It is out of line, so that the usual allocation saves no registers.
[[gnu::noinline]] void* Machine::reallocate(void* block, std::size_t old_bytes,
                                            std::size_t new_bytes) {
  if (new_bytes == 0) {
    heap_.free(block, old_bytes);
    return nullptr;
  }
  if (new_bytes <= old_bytes) return block;
  const bool is_level2 = pricing_ == Pricing::kLevel2;
  if (is_level2) charge(level2_prices_.settle());
  void* const grown = heap_.grow(block, old_bytes, new_bytes);
  if (grown == nullptr) abandon(Ending::kOutOfMemory);
  if (is_level2 && block == nullptr) level2_prices_.on_new_block(grown, new_bytes);
  spend(allocation_work(new_bytes));
  return grown;
}

void Machine::on_level2_hook(lua_State* state, lua_Debug* /*event*/) {
  running_->charge(Level2VmPrices::on_hook(state));
  running_->level2_prices_.arm(state);
}

}  // namespace annulus::statemachine::kv::redis::lua
