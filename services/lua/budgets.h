// How much one script may do. Every replica counts in the same way, so a script that exceeds a
// budget ends at the same point everywhere.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis::lua {

enum class Pricing : std::uint8_t { kLevel2, kMetered };
/// From level 3 on, a script that does not finish leaves no change.
enum class Ending : std::uint8_t {
  kFinished,
  kOutOfInstructions,
  kOutOfMemory,
  kBeyondLimits,  // After a write, a command has met a full store or a limit that Redis lacks.
  kAtBorder,      // It needs a key of another group of replicas.
  kEscaped,       // See ScriptGuess.
};
/// So much work counts as one instruction.
constexpr std::uint64_t kInstructionWork = 100;

struct Budgets {
  /// Instructions of the Lua machine. The work of libraries and commands is converted to these.
  std::uint64_t instructions = 100'000'000;
  /// What the script allocates, less the garbage that is collected; see Machine::collect_garbage().
  /// The records that can take back its writes have a budget of the same size.
  std::uint64_t memory_bytes = 256U << 20U;
};

/// A script earns this for each key by which it has shrunk the store, unless its budget is below
/// the default. So it can empty a queue of any length, while a loop that gets nowhere ends as
/// quickly.
constexpr std::uint64_t kInstructionsPerRemovedKey = 2'000;

/// The records may exceed the memory budget by what the script has removed, up to so many budgets.
constexpr std::int64_t kRemovedBudgetsMax = 4;

constexpr Budgets kSmallestBudgets{10'000, 1U << 20U};
constexpr Budgets kLargestBudgets{10'000'000'000, 1U << 30U};
/// For the top-level code of a library. Every call of a function copies what that has allocated.
constexpr Budgets kLibraryBudgets{10'000'000, 16U << 20U};

// The names of the budgets in CONFIG GET and CONFIG SET, which SCRIPT BUDGET accepts too.
constexpr std::string_view kInstructionsParameter = "script-instruction-budget";
constexpr std::string_view kMemoryParameter = "script-memory-budget";

/// This also limits the text that `loadstring` compiles.
constexpr std::size_t kScriptBytesMax = 1U << 20U;

}  // namespace annulus::statemachine::kv::redis::lua
