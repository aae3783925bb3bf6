// Compiles and runs scripts and functions for one owner. A compiled script or library is an image
// of a whole Lua state, which follows from its text alone, and every run starts from a copy of it.
// So nothing that this owner has compiled or run before can affect a result, or the point at which
// a budget ends it.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "services/lua/bridge.h"
#include "services/lua/function_registry.h"
#include "services/lua/machine.h"
#include "services/lua/sha1.h"
#include "services/lua/shebang.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis::lua {

struct Script {
  std::string text;
  Digest digest;
  Shebang shebang;
  Image image;
};

struct Library {
  std::string text;
  std::string name;
  FunctionRegistry functions;
  /// The state after the top-level code has run.
  Image image;
  /// What compiling it and running its top-level code has cost, from level 3 on.
  std::uint64_t instructions = 0;
};

struct Invocation {
  Arguments keys;
  Arguments values;
  Permissions permissions;
  Budgets budgets;
};

class Interpreter {
 public:
  explicit Interpreter(Rules rules);

  // The result is valid until one of these is called again. If it is null, an error was written.
  const Script* compile(std::string_view text, Output& reply);
  const Library* compile_library(std::string_view text, Output& reply);
  /// Does what compile_library() does, for a command whose atomic group pays for that.
  const Library* load_library(std::string_view text, Output& reply);
  /// Returns what compile() would, without reading a long text, or null if that has to be called.
  const Script* find_compiled(std::uint64_t text_hash, const Digest& digest) const {
    const auto found = scripts_.find(text_hash);
    return found != scripts_.end() && found->second.digest.text() == digest.text() ? &found->second
                                                                                   : nullptr;
  }

  // These write the reply of `call`. The script's own error leaves its writes in place.
  void run(const Script& script, const Invocation& invocation, Call& call);
  void run(const Library& library, const Function& function, const Invocation& invocation,
           Call& call);

 private:
  Image build_image(std::string_view source, const char* chunk_name, std::string_view error_prefix,
                    std::string& error);
  std::string register_functions(Library& library);
  /// Does what Machine::run() does, and adds the cost to `compile_instructions_`.
  template <typename Work>
  Ending run_counted(const Budgets& budgets, const Work& work);
  void make_room(std::size_t bytes);
  /// `prepare(state)` leaves a function and its arguments above the error handler.
  template <typename Prepare>
  void run_image(const Image& image, std::string_view name, const Invocation& invocation,
                 Call& call, const Prepare& prepare);

  const Rules rules_;
  Machine machine_;
  Image sandbox_image_;
  /// By the hash of the text. They are never iterated.
  std::unordered_map<std::uint64_t, Script> scripts_;
  std::unordered_map<std::uint64_t, Library> libraries_;
  std::size_t compiled_bytes_ = 0;
  std::uint64_t compile_instructions_ = 0;
  /// Only the pages that replies reach are ever committed.
  std::unique_ptr<char[]> command_reply_;
};

}  // namespace annulus::statemachine::kv::redis::lua
