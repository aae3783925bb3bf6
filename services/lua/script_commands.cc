// The commands EVAL, EVALSHA and SCRIPT. The rows EVAL_KEYS and EVAL_KEYS_RO run a script beside
// other commands. They are replayed from their bytes and their keys' classes alone, so they use
// neither the stored scripts nor the stored budgets.
#include <algorithm>
#include <array>
#include <string>

#include "services/lua/internal_commands.h"
#include "services/lua/interpreter.h"
#include "services/lua/script_call.h"
#include "services/lua/script_store.h"
#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "statemachine/border_refusal.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kNoScript = "NOSCRIPT No matching script. Please use EVAL.";

std::uint32_t declared_script_growth(Arguments arguments) {
  return static_cast<std::uint32_t>(
      std::min<std::uint64_t>((64U << 10U) + 4 * body_bytes(arguments), kUnboundedGrowth - 1));
}

void run_script(Call& call, const lua::Script& script, lua::Invocation& invocation) {
  const lua::Shebang& shebang = script.shebang;
  const bool meets_all_owners = call.command().has(kAnyKey);
  if (shebang.bytes != 0 && !shebang.no_writes && !lua::admit_writer(call, shebang.allow_oom)) {
    return;
  }
  invocation.permissions = {.may_write = call.command().has(kWrites) && !shebang.no_writes,
                            .may_exceed_limit = shebang.allow_oom,
                            .has_declared_keys = shebang.declared_keys || !meets_all_owners};
  if (!invocation.permissions.has_declared_keys && !lua::load_budgets(call, invocation)) return;
  call.executor().interpreter().run(script, invocation, call);
}

/// Reads are not ordered on every replica, so they can neither store a script nor count as its use.
bool may_evict_scripts(Call& call) {
  return call.command().has(kWrites) && call.executor().rules().evicts_script_texts();
}

/// A script that is refused at a border changes nothing, so where that can happen, it is stored or
/// counted as used only after it has run. A guessed script has neither left to do.
bool defers_bookkeeping(Call& call) {
  return call.executor().rules().rolls_back_at_borders() && !call.executor().guess().is_active() &&
         !call.keys().classes().all();
}

/// Returns the copy of a stored script, and may count its use. Returns null if there is no such
/// script, or if the call has escaped because there is no copy that says all it needs.
const lua::ScriptCopies::Script* use_script(Call& call, std::string_view digest,
                                            bool counts_use = true) {
  const bool notes_use = counts_use && may_evict_scripts(call);
  const lua::ScriptCopies::Script* const copy = call.executor().script_copies().find_script(digest);
  if (copy != nullptr && (copy->is_use_noted || !notes_use)) return copy;
  if (call.executor().guess().escape()) return nullptr;
  lua::ScriptCopies& copies = lua::refreshed_copies(call);
  lua::ScriptStore store(call.keys());
  std::optional<std::string> text(store.find(digest));
  if (!text) return nullptr;
  if (notes_use) store.note_use(digest);
  const std::uint64_t hash = dataplane::hash_bytes(as_bytes(*text));
  return &copies.add_script(digest, {std::move(*text), hash, notes_use});
}

/// In a full store the script runs without being stored.
void store_evaluated(Call& call, std::string_view digest, std::string_view text) {
  using lua::ScriptStore;
  ScriptStore store(call.keys());
  store.unite();
  if (may_evict_scripts(call)) {
    store.evict_for(text);
    if (lua::fits_below_limit(call, ScriptStore::evictable_growth_of(digest, text))) {
      store.add_evictable(digest, text);
    }
  } else if (lua::fits_below_limit(call, ScriptStore::growth_of(digest, text))) {
    store.add(digest, text);
  }
}

/// Stores the text of an EVAL, or counts its use. The call may escape.
void remember_evaluated(Call& call, std::string_view digest) {
  if (!call.command().has(kAnyKey) || !call.command().has(kWrites)) return;
  if (use_script(call, digest) != nullptr || call.executor().has_escaped()) return;
  store_evaluated(call, digest, call[1]);
  use_script(call, digest);  // The next call can then run on a guess.
}

void eval(Call& call) {
  lua::Invocation invocation;
  if (!lua::split_arguments(call, invocation, kNotInteger)) return;
  const lua::Script* const script = call.executor().interpreter().compile(call[1], call.reply());
  if (script == nullptr) return;
  const lua::Digest digest = script->digest;
  const bool defers = defers_bookkeeping(call);
  if (!defers) remember_evaluated(call, digest.text());
  if (call.executor().has_escaped()) return;
  run_script(call, *script, invocation);
  if (defers && call.outcome() != Call::Outcome::kAtBorder) remember_evaluated(call, digest.text());
}

void evalsha(Call& call) {
  lua::Digest digest;
  if (call[1].size() != digest.digits.size()) return call.error(kNoScript);
  std::ranges::transform(call[1], digest.digits.begin(), [](char digit) {
    return static_cast<char>(digit + (static_cast<std::uint8_t>(digit - 'A') < 6 ? 'a' - 'A' : 0));
  });
  lua::Invocation invocation;
  if (!lua::split_arguments(call, invocation, kNotInteger)) return;
  const bool defers = defers_bookkeeping(call);
  const lua::ScriptCopies::Script* const copy = use_script(call, digest.text(), !defers);
  if (copy == nullptr) return call.error(kNoScript);
  lua::Interpreter& interpreter = call.executor().interpreter();
  const lua::Script* script = interpreter.find_compiled(copy->text_hash, digest);
  if (script == nullptr) script = interpreter.compile(copy->text, call.reply());
  if (script == nullptr) return;
  run_script(call, *script, invocation);
  if (defers && call.outcome() != Call::Outcome::kAtBorder) use_script(call, digest.text());
}

void script_load(Call& call) {
  const lua::Script* const script = call.executor().interpreter().compile(call[2], call.reply());
  if (script == nullptr) return;
  lua::ScriptStore store(call.keys());
  const std::string_view digest = script->digest.text();
  store.unite();
  if (!store.has(digest)) {
    if (!call.reserve(lua::ScriptStore::growth_of(digest, call[2]))) return;
    store.add(digest, call[2]);
  } else if (may_evict_scripts(call)) {
    store.keep(digest);
  }
  call.reply().bulk(digest);
}

void script_text(Call& call) {
  if (!call.executor().rules().stores_script_texts()) {
    return call.error("ERR storing a script in all groups needs feature level 6");
  }
  const lua::Script* const script = call.executor().interpreter().compile(call[1], call.reply());
  if (script == nullptr) return;
  remember_evaluated(call, script->digest.text());
  call.reply().ok();
}

void script_exists(Call& call) {
  lua::ScriptStore store(call.keys());
  call.reply().array(call.size() - 2);
  for (const std::string_view digest : call.arguments().subspan(2)) {
    call.reply().integer(store.has(digest) ? 1 : 0);
  }
}

void script_flush(Call& call) {
  if (call.size() > 3 || (call.size() == 3 && !call.is(2, "sync") && !call.is(2, "async"))) {
    return call.error("ERR SCRIPT FLUSH only support SYNC|ASYNC option");
  }
  lua::ScriptStore(call.keys()).clear();
  call.reply().ok();
}

void script_usage(Call& call) {
  const lua::ScriptUsage usage = lua::ScriptStore(call.keys()).usage();
  call.reply().raw(as_text(std::as_bytes(std::span{&usage, 1})));
}

/// It is ordered behind every script, so none is running.
void script_kill(Call& call) { call.error("NOTBUSY No scripts in execution right now."); }

void script_debug(Call& call) {
  if (call.is(2, "no")) return call.reply().ok();
  call.error(call.is(2, "yes") || call.is(2, "sync")
                 ? "ERR scripts cannot be debugged here, because every replica runs them"
                 : "ERR Use SCRIPT DEBUG YES/SYNC/NO");
}

bool read_budget(Call& call, std::size_t index, std::uint64_t lua::Budgets::*which,
                 lua::Budgets& budgets) {
  const std::uint64_t lowest = lua::kSmallestBudgets.*which;
  const std::uint64_t highest = lua::kLargestBudgets.*which;
  std::int64_t value = 0;
  const bool is_number = parse_integer(call[index + 1], value);
  budgets.*which = static_cast<std::uint64_t>(value);
  if (is_number && budgets.*which >= lowest && budgets.*which <= highest) return true;
  call.error("ERR the script budget " + std::string(call[index]) + " must be a number from " +
             std::to_string(lowest) + " to " + std::to_string(highest));
  return false;
}

/// With a name and no value it answers as CONFIG GET does.
void script_budget(Call& call) {
  lua::ScriptStore store(call.keys());
  lua::Budgets budgets = store.budgets();
  for (std::size_t i = 2; i < call.size(); i += 2) {
    const bool is_memory = call.is(i, "memory") || call.is(i, lua::kMemoryParameter);
    const bool is_known =
        is_memory || call.is(i, "instructions") || call.is(i, lua::kInstructionsParameter);
    if (!is_known || (i + 1 == call.size() && i != 2)) {
      return call.error("ERR syntax error; use SCRIPT BUDGET [INSTRUCTIONS count] [MEMORY bytes]");
    }
    const auto which = is_memory ? &lua::Budgets::memory_bytes : &lua::Budgets::instructions;
    if (call.size() == 3) {
      call.reply().map(1);
      call.reply().bulk(call[i]);
      return call.reply().bulk(NumberText(budgets.*which).view());
    }
    if (!read_budget(call, i, which, budgets)) return;
  }
  if (call.size() > 2) {
    if (!call.reserve(lua::ScriptStore::kBudgetsGrowth)) return;
    store.set_budgets(budgets);
    return call.reply().ok();
  }
  call.reply().map(2);
  call.reply().bulk("instructions");
  call.reply().count(budgets.instructions);
  call.reply().bulk("memory");
  call.reply().count(budgets.memory_bytes);
}

constexpr std::uint32_t kAnyScript = kNotInScripts | kAnyKey;
constexpr std::uint32_t kRunScript = kAnyScript | kUsuallyKeepsToKeys;
constexpr std::uint32_t kEverywhere = kAnyScript | kAllPartitions;

// clang-format off
constexpr auto kScriptCommands = std::to_array<CommandInfo>({
    {"eval", -3, kWrites | kRunScript | kRevealsContent, kNoKeys, eval, "2.6.0", "scripting",
     "Run a Lua script", unbounded_growth, lua::script_keys},
    {"evalsha", -3, kWrites | kRunScript | kRevealsContent, kNoKeys, evalsha, "2.6.0", "scripting",
     "Run a stored script, named by its SHA-1 digest", unbounded_growth, lua::script_keys},
    {"eval_ro", -3, kReads | kRunScript, kNoKeys, eval, "7.0.0", "scripting",
     "Run a Lua script that only reads", nullptr, lua::script_keys},
    {"evalsha_ro", -3, kReads | kRunScript, kNoKeys, evalsha, "7.0.0", "scripting",
     "Run a stored script that only reads", nullptr, lua::script_keys},
    // With kDenyOom, no command in the script can meet the memory limit, which a replay lacks.
    {"eval_keys", -3, kWrites | kDenyOom | kNotInScripts | kRemovesRanges | kRevealsContent,
     kNoKeys, eval, "7.0.0", "scripting",
     "Run a Lua script that touches only its keys", declared_script_growth, lua::script_keys},
    {"eval_keys_ro", -3, kReads | kNotInScripts, kNoKeys, eval, "7.0.0", "scripting",
     "Run a Lua script that only reads its keys", nullptr, lua::script_keys},
    {"script", -2, kNotInScripts, kNoKeys, nullptr, "2.6.0", "scripting",
     "Manage the stored scripts"},
    {"script|load", 3, kWrites | kEverywhere, kNoKeys, script_load, "2.6.0", "scripting",
     "Store a script, and return its digest", unbounded_growth},
    {"script|exists", -3, kReads | kEverywhere, kNoKeys, script_exists, "2.6.0", "scripting",
     "Tell for each digest whether its script is stored"},
    {"script|flush", -2, kWrites | kEverywhere, kNoKeys, script_flush, "2.6.0", "scripting",
     "Remove all stored scripts"},
    {"script|kill", 2, kReads | kNotInScripts, kNoKeys, script_kill, "2.6.0", "scripting",
     "Report that no script is running; budgets end scripts instead"},
    {"script|debug", 3, kReads | kNotInScripts, kNoKeys, script_debug, "3.2.0", "scripting",
     "Accept NO; there is no debugger"},
    {"script|budget", -2, kWrites | kEverywhere | kAdmin, kNoKeys, script_budget, "7.0.0",
     "scripting", "Show or set how many instructions and bytes a script may use",
     unbounded_growth},
    {lua::kScriptUsageCommand, 1, kReads | kInternal | kEverywhere, kNoKeys, script_usage, "0.4.0",
     "scripting", "Return the number and the size of the stored scripts"},
    {lua::kStoreTextCommand, 2, kWrites | kInternal | kEverywhere, kNoKeys, script_text, "0.7.0",
     "scripting", "Store a script that may be evicted", unbounded_growth},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> script_commands() { return kScriptCommands; }

}  // namespace annulus::statemachine::kv::redis
