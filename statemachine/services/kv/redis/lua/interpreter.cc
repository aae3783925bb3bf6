#include "statemachine/services/kv/redis/lua/interpreter.h"

#include <utility>

#include "dataplane/hash.h"
#include "statemachine/services/kv/redis/lua/conversions.h"
#include "statemachine/services/kv/redis/lua/library.h"
#include "statemachine/services/kv/redis/lua/sandbox.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

/// The stack of the main thread in the image of a script.
enum StackSlot : int { kGlobalsSlot = 1, kHandlerSlot, kScriptSlot };

constexpr const char* kChunkName = "@user_script";
/// When the compiled scripts of an owner exceed this, it drops them all.
constexpr std::size_t kCompiledBytesMax = 32U << 20U;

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

void write_error(lua_State* state, const Digest& digest, Output& reply) {
  TextBuilder text(state);
  const int error = lua_gettop(state);
  if (lua_istable(state, error)) {
    lua_rawgeti(state, error, 1);
    const std::string_view message = lua_tostring(state, -1);
    text.add(message);
    lua_rawgeti(state, error, 2);
    if (!lua_isnil(state, -1)) {
      for (const std::string_view part : {std::string_view(" script: "), digest.text(),
                                          std::string_view(", on "), text_at(state, -1)}) {
        text.add(part);
      }
      text.add('.');
    }
  } else {  // The handler has failed too.
    text.add("ERR Error running script ");
    text.add(digest.text());
    text.add(", error in error handling");
  }
  text.push();
  reply.error(text_at(state, -1));
}

void set_global_array(lua_State* state, const char* name, Arguments elements) {
  lua_createtable(state, static_cast<int>(elements.size()), 0);
  int index = 0;
  for (const std::string_view element : elements) {
    push_text(state, element);
    lua_rawseti(state, -2, ++index);
  }
  lua_setfield(state, kGlobalsSlot, name);
}

std::string budget_error(Ending ending, const Budgets& budgets, const Script& script) {
  const bool is_memory = ending == Ending::kOutOfMemory;
  return "ERR script " + std::string(script.digest.text()) + " has exceeded its budget of " +
         std::to_string(is_memory ? budgets.memory_bytes : budgets.instructions) +
         (is_memory ? " allocated bytes" : " instructions") +
         ", and what it has written stays; split its work, or " +
         (script.shebang.declared_keys ? "remove the flag declared-keys and " : "") +
         "raise the budget with SCRIPT BUDGET";
}

}  // namespace

Interpreter::Interpreter() : command_reply_(new char[Bridge::kCommandReplyBytesMax]) {
  const Ending ending = machine_.run({}, [](lua_State* state) {
    open_sandbox(state);
    lua_pushcfunction(state, describe_error);
    CHECK(lua_gettop(state) == kHandlerSlot);
  });
  CHECK(ending == Ending::kFinished);
  sandbox_image_ = machine_.heap().image();
}

const Script* Interpreter::compile(std::string_view text, Output& reply) {
  const std::uint64_t hash = dataplane::hash_bytes(as_bytes(text));
  if (const auto found = scripts_.find(hash);
      found != scripts_.end() && found->second.text == text) {
    return &found->second;
  }
  if (text.size() > kScriptBytesMax) {
    reply.error("ERR script is too long: " + std::to_string(text.size()) + " bytes, at most " +
                std::to_string(kScriptBytesMax));
    return nullptr;
  }
  Script script{std::string(text), sha1(text), parse_shebang(text), {}};
  std::string error = script.shebang.error;
  if (error.empty()) script.image = build_image(text.substr(script.shebang.bytes), error);
  if (!error.empty()) {
    reply.error(error);
    return nullptr;
  }
  if (scripts_bytes_ > kCompiledBytesMax) {
    scripts_.clear();
    scripts_bytes_ = 0;
  }
  scripts_bytes_ += script.text.size() + script.image.size();
  return &(scripts_[hash] = std::move(script));
}

/// The compiler leaves much garbage, which every run would copy. So the image is made by loading
/// the compiler's output into a fresh state.
std::string Interpreter::build_image(std::string_view source, std::string& error) {
  std::string bytecode;
  const char* message = nullptr;
  machine_.heap().restore(sandbox_image_);
  Ending ending = machine_.run({}, [&](lua_State* state) {
    const auto append = [](lua_State* /*state*/, const void* bytes, std::size_t size, void* to) {
      static_cast<std::string*>(to)->append(static_cast<const char*>(bytes), size);
      return 0;
    };
    if (load_source(state, source, kChunkName)) {
      lua_dump(state, append, &bytecode);
    } else {
      message = lua_tostring(state, -1);
    }
  });
  if (ending == Ending::kFinished && message == nullptr) {
    machine_.heap().restore(sandbox_image_);
    ending = machine_.run({}, [&](lua_State* state) {
      if (luaL_loadbuffer(state, bytecode.data(), bytecode.size(), kChunkName) == 0) return;
      message = lua_tostring(state, -1);
    });
  }
  if (ending != Ending::kFinished) message = "it is too complex; split it";
  if (message != nullptr)
    error.append("ERR Error compiling script (new function): ").append(message);
  std::string image(error.empty() ? machine_.heap().image() : "");
  machine_.heap().trim();
  return image;
}

void Interpreter::run(const Script& script, const Invocation& invocation, Call& call) {
  Bridge bridge(call, invocation.keys, invocation.permissions,
                {command_reply_.get(), Bridge::kCommandReplyBytesMax});
  Output& reply = call.reply();
  machine_.set_bridge(&bridge);
  machine_.heap().restore(script.image);
  const Ending ending = machine_.run(invocation.budgets, [&](lua_State* state) {
    set_global_array(state, "KEYS", invocation.keys);
    set_global_array(state, "ARGV", invocation.values);
    if (lua_pcall(state, 0, 1, kHandlerSlot) != 0) return write_error(state, script.digest, reply);
    write_reply(state, bridge.resp3(), reply);
  });
  machine_.set_bridge(nullptr);
  machine_.heap().trim();
  if (ending == Ending::kFinished && !reply.overflowed()) return;
  // The status for a reply that is too large would tell the client that nothing has changed.
  reply.clear();
  reply.error(ending != Ending::kFinished
                  ? budget_error(ending, invocation.budgets, script)
                  : "ERR the script has run, but its reply is too large; let it return less");
}

}  // namespace annulus::statemachine::kv::redis::lua
