// The commands FUNCTION and FCALL.
#include <array>
#include <optional>
#include <string>

#include "services/kv/kv_glob.h"
#include "services/lua/function_payloads.h"
#include "services/lua/function_store.h"
#include "services/lua/internal_commands.h"
#include "services/lua/script_call.h"
#include "services/lua/script_store.h"
#include "services/redis/executor.h"
#include "services/redis/families.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::size_t kQuotedArgumentBytesMax = 128;

/// Returns the code of the library with a function, or null if there is none or the call escapes.
const std::string* code_with(Call& call, std::string_view function) {
  const std::string* const copy = call.executor().script_copies().find_function(function);
  if (copy != nullptr || call.executor().guess().escape()) return copy;
  lua::ScriptCopies& copies = lua::refreshed_copies(call);
  lua::FunctionStore store(call.keys());
  const std::optional<std::string> name = store.find_library_of(function);
  const std::optional<std::string_view> code = name ? store.code_of(*name) : std::nullopt;
  return code ? &copies.add_function(function, *name, *code) : nullptr;
}

void fcall(Call& call) {
  const std::string* const code = code_with(call, call[1]);
  if (code == nullptr) return call.error("ERR Function not found");
  const lua::Library* const library =
      call.executor().interpreter().compile_library(*code, call.reply());
  if (library == nullptr) return;
  const auto found = library->functions.by_name.find(lua::in_lower_case(call[1]));
  if (found == library->functions.by_name.end()) return call.error("ERR Function not found");
  const lua::Function& function = found->second;
  lua::Invocation invocation;
  if (!lua::split_arguments(call, invocation, "ERR Bad number of keys provided")) return;
  if (!function.only_reads() && !lua::admit_writer(call, function.allows_oom())) return;
  invocation.permissions = {.may_write = !function.only_reads(),
                            .may_exceed_limit = function.allows_oom()};
  if (!lua::load_budgets(call, invocation)) return;
  call.executor().interpreter().run(*library, function, invocation, call);
}

void function_load(Call& call) {
  for (std::size_t i = 2; i + 1 < call.size(); ++i) {
    if (call.is(i, "replace")) continue;
    return call.error("ERR Unknown option given: " +
                      std::string(call[i].substr(0, kQuotedArgumentBytesMax)));
  }
  const bool may_replace = call.size() > 3;
  const lua::Library* const library =
      call.executor().interpreter().load_library(call.arguments().back(), call.reply());
  if (library == nullptr) return;
  lua::FunctionStore store(call.keys());
  if (!store.is_usable()) return call.error(lua::FunctionStore::kUnusableError);
  if (!may_replace && store.code_of(library->name)) {
    return call.error("ERR Library '" + library->name + "' already exists");
  }
  for (const auto& [lower_name, function] : library->functions.by_name) {
    if (store.find_library_of(lower_name).value_or(library->name) == library->name) continue;
    return call.error("ERR Function " + function.name + " already exists");
  }
  if (!store.reserve(call, 1, lua::FunctionStore::weight_of(*library))) return;
  store.put(*library);
  call.reply().bulk(library->name);
}

void function_delete(Call& call) {
  lua::FunctionStore store(call.keys());
  if (!store.code_of(call[2])) return call.error("ERR Library not found");
  store.remove(call[2]);
  call.reply().ok();
}

void function_flush(Call& call) {
  if (call.size() > 3 && call.executor().rules().has_redis_7_2()) {
    return call.error(lua::function_arity_error(call[1]));
  }
  if (call.size() > 3 || (call.size() == 3 && !call.is(2, "sync") && !call.is(2, "async"))) {
    return call.error("ERR FUNCTION FLUSH only supports SYNC|ASYNC option");
  }
  lua::FunctionStore(call.keys()).clear();
  call.reply().ok();
}

void write_function(const lua::Function& function, Output& reply) {
  reply.map(3);
  reply.bulk("name");
  reply.bulk(function.name);
  reply.bulk("description");
  function.description ? reply.bulk(*function.description) : reply.null();
  reply.bulk("flags");
  const std::size_t mark = reply.mark();
  std::uint64_t count = 0;
  for (std::size_t bit = 0; bit < lua::kFunctionFlagNames.size(); ++bit) {
    if ((function.flags >> bit & 1) == 0) continue;
    reply.simple(lua::kFunctionFlagNames[bit]);
    ++count;
  }
  reply.set_at(mark, count);
}

void write_library(lua::FunctionStore& store, std::string_view name, bool with_code,
                   Output& reply) {
  reply.map(with_code ? 4 : 3);
  for (const std::string_view text :
       std::array<std::string_view, 5>{"library_name", name, "engine", "LUA", "functions"}) {
    reply.bulk(text);
  }
  const std::vector<lua::Function> functions = store.functions_of(name);
  reply.array(functions.size());
  for (const lua::Function& function : functions) write_function(function, reply);
  if (!with_code) return;
  reply.bulk("library_code");
  reply.bulk(store.code_of(name).value_or(""));
}

void function_list(Call& call) {
  bool with_code = false;
  std::optional<std::string> pattern;
  for (std::size_t i = 2; i < call.size(); ++i) {
    if (!with_code && call.is(i, "withcode")) {
      with_code = true;
    } else if (!pattern && call.is(i, "libraryname")) {
      if (++i == call.size()) return call.error("ERR library name argument was not given");
      if (!call.accepts_pattern(i)) return;
      pattern = lua::in_lower_case(call[i]);
    } else {
      return call.error("ERR Unknown argument " +
                        std::string(call[i].substr(0, kQuotedArgumentBytesMax)));
    }
  }
  lua::FunctionStore store(call.keys());
  Output& reply = call.reply();
  const std::size_t mark = reply.mark();
  const std::uint64_t libraries = store.count_libraries();
  Glob glob(pattern ? std::string_view(*pattern) : "*", call.keys().rules());
  std::uint64_t listed = 0;
  for (std::uint64_t rank = 0; rank < libraries && !reply.overflowed(); ++rank) {
    const std::string name = store.name_at(rank);
    if (!glob.matches(lua::in_lower_case(name))) continue;
    write_library(store, name, with_code, reply);
    ++listed;
  }
  reply.array_at(mark, listed);
}

/// Like FUNCTION KILL it is ordered behind every function, so none is running.
void function_stats(Call& call) {
  lua::FunctionStore store(call.keys());
  Output& reply = call.reply();
  reply.map(2);
  reply.bulk("running_script");
  reply.null();
  reply.bulk("engines");
  reply.map(1);
  reply.bulk("LUA");
  reply.map(2);
  reply.bulk("libraries_count");
  reply.count(store.count_libraries());
  reply.bulk("functions_count");
  reply.count(store.function_count());
}

void function_kill(Call& call) { call.error("NOTBUSY No scripts in execution right now."); }

void script_only_reads(Call& call) {
  const std::string name = lua::in_lower_case(call[2]);
  bool only_reads = false;
  if (call.is(1, "fcall")) {
    lua::FunctionStore store(call.keys());
    for (const lua::Function& each : store.functions_of(store.find_library_of(name).value_or(""))) {
      only_reads |= each.only_reads() && equals_ignoring_case(each.name, name);
    }
  } else if (const auto text = lua::ScriptStore(call.keys()).find(name)) {
    only_reads = lua::parse_shebang(*text).no_writes;
  }
  call.reply().integer(only_reads ? 1 : 0);
}

constexpr std::uint32_t kAnyFunction = kNotInScripts | kAnyKey;
constexpr std::uint32_t kRunFunction = kAnyFunction | kUsuallyKeepsToKeys;
constexpr std::uint32_t kAllCopies = kAnyFunction | kAllPartitions;

// clang-format off
constexpr auto kFunctionCommands = std::to_array<CommandInfo>({
    {"fcall", -3, kWrites | kRunFunction | kRevealsContent, kNoKeys, fcall, "7.0.0", "scripting",
     "Call a function of a library", unbounded_growth, lua::script_keys},
    {"fcall_ro", -3, kReads | kRunFunction, kNoKeys, fcall, "7.0.0", "scripting",
     "Call a function that has the flag no-writes", nullptr, lua::script_keys},
    {"function", -2, kNotInScripts, kNoKeys, nullptr, "7.0.0", "scripting",
     "Manage the libraries of functions"},
    {"function|load", -3, kWrites | kDenyOom | kAllCopies, kNoKeys, function_load, "7.0.0",
     "scripting", "Store a library, or with REPLACE a new version of it", unbounded_growth},
    {"function|delete", 3, kWrites | kAllCopies, kNoKeys, function_delete, "7.0.0", "scripting",
     "Remove a library and its functions"},
    {"function|flush", -2, kWrites | kAllCopies, kNoKeys, function_flush, "7.0.0", "scripting",
     "Remove all libraries"},
    {"function|list", -2, kReads | kAnyFunction, kNoKeys, function_list, "7.0.0", "scripting",
     "Describe the libraries and their functions"},
    {"function|stats", 2, kReads | kAnyFunction, kNoKeys, function_stats, "7.0.0", "scripting",
     "Count the libraries and functions"},
    {"function|kill", 2, kReads | kNotInScripts, kNoKeys, function_kill, "7.0.0", "scripting",
     "Report that no function is running; budgets end functions instead"},
    {"function|dump", 2, kReads | kAnyFunction, kNoKeys, lua::dump_functions, "7.0.0",
     "scripting", "Return all libraries in the form that FUNCTION RESTORE takes"},
    // Proxies send kRestoreFunctionsCommand in its place.
    {"function|restore", -3, kWrites | kNotInScripts, kNoKeys, lua::refuse_function_payload,
     "7.0.0", "scripting", "Store the libraries that FUNCTION DUMP has returned"},
    {lua::kRestoreFunctionsCommand, -3, kWrites | kDenyOom | kAllCopies | kInternal | kSinceLevel4,
     kNoKeys, lua::restore_functions, "0.5.0", "scripting", "Execute FUNCTION RESTORE",
     unbounded_growth},
    {lua::kOnlyReadsCommand, 3, kReads | kAnyFunction | kInternal | kSinceLevel4, kNoKeys,
     script_only_reads, "0.5.0", "scripting", "Tell whether a script has the flag no-writes"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> function_commands() { return kFunctionCommands; }

}  // namespace annulus::statemachine::kv::redis
