#include "services/lua/interpreter.h"

#include <algorithm>
#include <array>
#include <utility>

#include "dataplane/hash.h"
#include "services/lua/conversions.h"
#include "services/lua/libraries/library.h"
#include "services/lua/sandbox.h"
#include "services/redis/routing.h"
#include "statemachine/execution/worker/group_budget.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// The stack of the main thread in the image of a script. That of a library has no script.
enum StackSlot : int { kGlobalsSlot = 1, kHandlerSlot, kScriptSlot };

/// When the compiled scripts and libraries of an owner exceed this, it drops them all.
constexpr std::size_t kCompiledBytesMax = 32U << 20U;
constexpr std::size_t kImageBytesPerInstruction = 8;
/// In an atomic group, each call pays for what its image has beyond this size.
constexpr std::size_t kFreeImageBytes = 512U << 10U;
constexpr std::size_t kCalledImageBytesPerInstruction = 16;

/// Turns an error into a table of its text, and of the source and the line where it was raised.
int describe_error(lua_State* state) {
  lua_createtable(state, 3, 0);
  if (lua_istable(state, 1)) {
    lua_pushliteral(state, "err");
    lua_rawget(state, 1);
    if (lua_isstring(state, -1) == 0) lua_pushliteral(state, "ERR unknown error");
  } else {
    lua_pushliteral(state, "ERR ");
    push_description(state, 1);
    lua_concat(state, 2);
  }
  lua_rawseti(state, 2, 1);
  lua_Debug frame;
  for (int level = 1; level <= 2 && lua_getstack(state, level, &frame) != 0; ++level) {
    lua_getinfo(state, "Sl", &frame);
    if (level == 1 && *frame.what == 'C') continue;
    lua_pushfstring(state, "%s:%d", frame.source, frame.currentline);
    lua_rawseti(state, 2, 2);
    break;
  }
  lua_settop(state, 2);
  return 1;
}

void write_error(lua_State* state, std::string_view name, Output& reply) {
  TextBuilder text(state);
  const int error = lua_gettop(state);
  if (lua_istable(state, error)) {
    lua_rawgeti(state, error, 1);
    const std::string_view message = lua_tostring(state, -1);
    text.add(message);
    lua_rawgeti(state, error, 2);
    if (!lua_isnil(state, -1)) {
      for (const std::string_view part :
           {std::string_view(" script: "), name, std::string_view(", on "), text_at(state, -1)}) {
        text.add(part);
      }
      text.add('.');
    }
  } else {  // The handler has failed too.
    text.add("ERR Error running script ");
    text.add(name);
    text.add(", error in error handling");
  }
  text.push();
  reply.error(text_at(state, -1));
}

/// Otherwise every run of a script with many names would rehash them all.
void leave_room_for_strings(lua_State* state) {
  constexpr int kStringsOfRun = 192;
  const int buckets = count_string_buckets(state);
  if (count_strings(state) + kStringsOfRun > buckets) resize_string_table(state, 2 * buckets);
}

void push_array(lua_State* state, Arguments elements) {
  lua_createtable(state, static_cast<int>(elements.size()), 0);
  int index = 0;
  for (const std::string_view element : elements) {
    push_text(state, element);
    lua_rawseti(state, -2, ++index);
  }
}

/// Brings a script's first keys into the cache while Lua gets ready to run it. It charges nothing.
class KeyPrefetcher {
 public:
  KeyPrefetcher(Keyspace& keys, Arguments names) {
    for (const std::string_view name : names.first(std::min(names.size(), probes_.size()))) {
      if (keys.is_too_long(name)) continue;
      const std::uint64_t hash = hash_of_key(keys.table(), keys.database(), name);
      // Another worker may be changing the other classes.
      if (!keys.classes().test(class_of(hash))) continue;
      probes_[count_] = keys.table().locate(hash);
      KvIndex::prefetch_bucket(probes_[count_++]);
    }
  }

  /// It must precede the script's first command, which may move the buckets.
  void prefetch_entries() const {
    constexpr std::uint32_t kSmallEntryBytes = 64;
    for (std::size_t i = 0; i < count_; ++i) KvIndex::prefetch_entry(probes_[i], kSmallEntryBytes);
  }

 private:
  /// Longer lists name the parts of one structure, such as a queue, which stay in the cache.
  std::array<KvTable::Probe, 2> probes_;
  std::size_t count_ = 0;
};

std::string budget_error(Ending ending, const Invocation& invocation, std::string_view name,
                         bool is_undone) {
  const Budgets& budgets = invocation.budgets;
  const bool is_memory = ending == Ending::kOutOfMemory;
  return "ERR script " + std::string(name) + " has exceeded its budget of " +
         std::to_string(is_memory ? budgets.memory_bytes : budgets.instructions) +
         (is_memory ? " allocated bytes" : " instructions") +
         (is_undone ? ", so its writes were undone" : ", and what it has written stays") +
         "; split its work, or " +
         (invocation.permissions.has_declared_keys ? "remove the flag declared-keys and " : "") +
         "raise the budget with SCRIPT BUDGET";
}

/// Takes the last run of a machine with Pricing::kMetered. One that a budget has ended counts as
/// more than the budget.
std::uint64_t instructions_used(Ending ending, const Budgets& budgets) {
  if (ending == Ending::kOutOfInstructions || ending == Ending::kOutOfMemory) {
    return budgets.instructions + 1;
  }
  const auto left = static_cast<std::uint64_t>(std::max<std::int64_t>(work_left, 0));
  return budgets.instructions - std::min(left / kInstructionWork, budgets.instructions);
}

/// Charges the atomic group that is being executed, if there is one.
void charge_atomic_group(std::uint64_t instructions, const Budgets& budgets) {
  if (part_cost == nullptr) return;
  static_assert(kLargestBudgets.instructions <= UINT64_MAX / PartCost::kWholeBudget);
  part_cost->script_share += instructions > budgets.instructions || budgets.instructions == 0
                                 ? PartCost::kWholeBudget + 1
                                 : instructions * PartCost::kWholeBudget / budgets.instructions;
}

std::string length_error(std::string_view subject, std::string_view text) {
  return "ERR " + std::string(subject) + " is too long: " + std::to_string(text.size()) +
         " bytes, at most " + std::to_string(kScriptBytesMax);
}

}  // namespace

Interpreter::Interpreter(Rules rules)
    : rules_(rules),
      machine_(!rules.scripts_are_metered() ? Pricing::kLevel2 : Pricing::kMetered),
      command_reply_(new char[Bridge::kCommandReplyBytesMax]) {
  const Ending ending = machine_.run({}, [rules](lua_State* state) {
    open_sandbox(state, rules);
    lua_pushcfunction(state, describe_error);
    CHECK(lua_gettop(state) == kHandlerSlot);
  });
  CHECK(ending == Ending::kFinished);
  sandbox_image_ = machine_.save();
}

const Script* Interpreter::compile(std::string_view text, Output& reply) {
  const std::uint64_t hash = dataplane::hash_bytes(as_bytes(text));
  if (const auto found = scripts_.find(hash);
      found != scripts_.end() && found->second.text == text) {
    return &found->second;
  }
  if (text.size() > kScriptBytesMax) {
    reply.error(length_error("script", text));
    return nullptr;
  }
  Script script{std::string(text), sha1(text), parse_shebang(text, rules_), {}};
  std::string error = script.shebang.error;
  if (error.empty()) {
    script.image = build_image(text.substr(script.shebang.bytes), "@user_script",
                               "ERR Error compiling script (new function): ", error);
  }
  if (!error.empty()) {
    reply.error(error);
    return nullptr;
  }
  make_room(script.text.size() + script.image.memory.size());
  return &(scripts_[hash] = std::move(script));
}

const Library* Interpreter::compile_library(std::string_view text, Output& reply) {
  const std::uint64_t hash = dataplane::hash_bytes(as_bytes(text));
  if (const auto found = libraries_.find(hash);
      found != libraries_.end() && found->second.text == text) {
    return &found->second;
  }
  if (text.size() > kScriptBytesMax) {
    reply.error(length_error("library", text));
    return nullptr;
  }
  const Shebang shebang = parse_library_shebang(text, rules_);
  Library library{std::string(text), shebang.name, {}, {}};
  compile_instructions_ = 0;
  std::string error = shebang.error;
  if (error.empty()) {
    library.image = build_image(text.substr(shebang.bytes), "@user_function",
                                "ERR Error compiling function: ", error);
  }
  if (error.empty()) error = register_functions(library);
  if (!error.empty()) {
    reply.error(error);
    return nullptr;
  }
  // Copying images is most of the work for a short library.
  library.instructions =
      compile_instructions_ + library.image.memory.size() / kImageBytesPerInstruction;
  std::size_t bytes = library.text.size() + library.image.memory.size();
  for (const auto& [name, function] : library.functions.by_name) {
    bytes += sizeof(function) + 2 * name.size() + function.description.value_or("").size();
  }
  make_room(bytes);
  return &(libraries_[hash] = std::move(library));
}

const Library* Interpreter::load_library(std::string_view text, Output& reply) {
  compile_instructions_ = 0;
  const Library* const library = compile_library(text, reply);
  charge_atomic_group(library != nullptr ? library->instructions : compile_instructions_, {});
  return library;
}

void Interpreter::make_room(std::size_t bytes) {
  if (compiled_bytes_ > kCompiledBytesMax) {
    scripts_.clear();
    libraries_.clear();
    compiled_bytes_ = 0;
  }
  compiled_bytes_ += bytes;
}

template <typename Work>
Ending Interpreter::run_counted(const Budgets& budgets, const Work& work) {
  const Ending ending = machine_.run(budgets, work);
  if (machine_.pricing() == Pricing::kMetered) {
    compile_instructions_ += instructions_used(ending, budgets);
  }
  return ending;
}

/// The compiler leaves much garbage, which every run would copy. So the image is made by loading
/// the compiler's output into a fresh state.
Image Interpreter::build_image(std::string_view source, const char* chunk_name,
                               std::string_view error_prefix, std::string& error) {
  std::string bytecode;
  const char* message = nullptr;
  machine_.restore(sandbox_image_);
  Ending ending = run_counted({}, [&](lua_State* state) {
    const auto append = [](lua_State* /*state*/, const void* bytes, std::size_t size, void* to) {
      static_cast<std::string*>(to)->append(static_cast<const char*>(bytes), size);
      return 0;
    };
    if (load_source(state, source, chunk_name)) {
      lua_dump(state, append, &bytecode);
    } else {
      message = lua_tostring(state, -1);
    }
  });
  if (ending == Ending::kFinished && message == nullptr) {
    machine_.restore(sandbox_image_);
    ending = run_counted({}, [&](lua_State* state) {
      if (luaL_loadbuffer(state, bytecode.data(), bytecode.size(), chunk_name) != 0) {
        message = lua_tostring(state, -1);
      } else if (machine_.pricing() == Pricing::kMetered) {
        leave_room_for_strings(state);
      }
    });
  }
  if (ending != Ending::kFinished) message = "it is too complex; split it";
  if (message != nullptr) error.append(error_prefix).append(message);
  Image image = error.empty() ? machine_.save() : Image();
  machine_.trim();
  return image;
}

/// Runs the top-level code, and replaces the image by its result. Returns an error, or nothing. The
/// budgets are fixed, because any replica may have to repeat this for a later call.
std::string Interpreter::register_functions(Library& library) {
  constexpr std::size_t kMessageBytesMax = 1'024;
  const char* message = nullptr;
  library.functions.has_errors_of_redis = rules_.has_redis_7_2();
  machine_.set_registry(&library.functions);
  machine_.restore(library.image);
  Budgets budgets = kLibraryBudgets;
  // The same code is charged more than at level 2, whose libraries must still load.
  if (machine_.pricing() == Pricing::kMetered) budgets.instructions = Budgets{}.instructions;
  const Ending ending = run_counted(budgets, [&message](lua_State* state) {
    if (lua_pcall(state, 0, 0, kHandlerSlot) == 0) return;
    if (lua_istable(state, -1)) lua_rawgeti(state, -1, 1);
    message = lua_tostring(state, -1);
  });
  machine_.set_registry(nullptr);
  std::string error;
  if (ending != Ending::kFinished) {
    const bool is_timeout =
        library.functions.has_errors_of_redis && ending == Ending::kOutOfInstructions;
    error.append(is_timeout ? "ERR FUNCTION LOAD timeout: " : "ERR ");
    error += "the top-level code of the library has exceeded its budget of " +
             std::to_string(budgets.instructions) + " instructions and " +
             std::to_string(budgets.memory_bytes) + " bytes; move work into its functions";
  } else if (message != nullptr) {
    error.append("ERR Error registering functions: ")
        .append(std::string_view(message).substr(0, kMessageBytesMax));
  } else if (library.functions.by_name.empty()) {
    error = "ERR No functions registered";
  } else {
    library.image = machine_.save();
  }
  machine_.trim();
  return error;
}

template <typename Prepare>
void Interpreter::run_image(const Image& image, std::string_view name, const Invocation& invocation,
                            Call& call, const Prepare& prepare) {
  const KeyPrefetcher prefetcher(call.keys(), invocation.keys);
  Bridge bridge(call, invocation.keys, invocation.permissions, invocation.budgets,
                {command_reply_.get(), Bridge::kCommandReplyBytesMax});
  Output& reply = call.reply();
  machine_.set_bridge(&bridge);
  machine_.restore(image);
  const Ending ending = machine_.run(invocation.budgets, [&](lua_State* state) {
    prepare(state);
    prefetcher.prefetch_entries();
    if (lua_pcall(state, lua_gettop(state) - kScriptSlot, 1, kHandlerSlot) != 0) {
      return write_error(state, name, reply);
    }
    write_reply(state, bridge.resp3(), reply);
  });
  machine_.set_bridge(nullptr);
  machine_.trim();
  if (part_cost != nullptr) [[unlikely]] {
    charge_atomic_group(instructions_used(ending, invocation.budgets), invocation.budgets);
    // Calls that alternate between large scripts copy or even compile an image each time.
    const std::size_t bytes = std::max(image.memory.size(), kFreeImageBytes) - kFreeImageBytes;
    charge_atomic_group(bytes / kCalledImageBytesPerInstruction, {});
  }
  if (ending == Ending::kFinished && !reply.overflowed()) return;
  const bool is_undone = bridge.roll_back();
  // The reply stays too large, and its status tells the client that nothing has changed.
  if (ending == Ending::kFinished && is_undone) return;
  reply.clear();
  if (ending == Ending::kFinished) {
    reply.error("ERR the script has run, but its reply is too large; let it return less");
  } else if (ending == Ending::kAtBorder) {
    call.border_error(std::string(bridge.limit_error()) + ". Script " + std::string(name) +
                      " has changed nothing");
  } else if (ending == Ending::kBeyondLimits) {
    reply.error(std::string(bridge.limit_error()) + "; that has ended script " + std::string(name) +
                ", so its writes were undone");
  } else {
    reply.error(budget_error(ending, invocation, name, is_undone));
  }
}

void Interpreter::run(const Script& script, const Invocation& invocation, Call& call) {
  run_image(script.image, script.digest.text(), invocation, call, [&](lua_State* state) {
    push_array(state, invocation.keys);
    lua_setfield(state, kGlobalsSlot, "KEYS");
    push_array(state, invocation.values);
    lua_setfield(state, kGlobalsSlot, "ARGV");
  });
}

void Interpreter::run(const Library& library, const Function& function,
                      const Invocation& invocation, Call& call) {
  run_image(library.image, function.name, invocation, call, [&](lua_State* state) {
    lua_rawgeti(state, LUA_REGISTRYINDEX, function.callback);
    push_array(state, invocation.keys);
    push_array(state, invocation.values);
  });
}

}  // namespace annulus::statemachine::kv::redis::lua
