// Compiles and runs scripts for one owner. A compiled script is an image of a whole Lua state,
// which follows from the script's text alone, and every run starts from a copy of it. So nothing
// that this owner has compiled or run before can affect a result, or the point at which a budget
// ends it.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <unordered_map>

#include "statemachine/services/kv/redis/call.h"
#include "statemachine/services/kv/redis/lua/bridge.h"
#include "statemachine/services/kv/redis/lua/machine.h"
#include "statemachine/services/kv/redis/lua/sha1.h"
#include "statemachine/services/kv/redis/lua/shebang.h"

namespace annulus::statemachine::kv::redis::lua {

struct Script {
  std::string text;
  Digest digest;
  Shebang shebang;
  std::string image;
};

struct Invocation {
  Arguments keys;
  Arguments values;
  Permissions permissions;
  Budgets budgets;
};

class Interpreter {
 public:
  Interpreter();

  /// The script is valid until the next call. If this returns null, it has written an error.
  const Script* compile(std::string_view text, Output& reply);
  /// Writes the reply of `call`. An error or an exceeded budget leaves earlier writes in place.
  void run(const Script& script, const Invocation& invocation, Call& call);

 private:
  std::string build_image(std::string_view source, std::string& error);

  Machine machine_;
  std::string sandbox_image_;
  /// By the hash of the text. It is never iterated.
  std::unordered_map<std::uint64_t, Script> scripts_;
  std::size_t scripts_bytes_ = 0;
  /// Only the pages that replies reach are ever committed.
  std::unique_ptr<char[]> command_reply_;
};

}  // namespace annulus::statemachine::kv::redis::lua
