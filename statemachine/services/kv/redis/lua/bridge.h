// Executes the commands that one run of a script calls: it checks what the script may do.
// It never calls Lua, so Lua's errors never pass through it or through a command.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "statemachine/services/kv/redis/call.h"
#include "statemachine/services/kv/redis/lua/budgets.h"

namespace annulus::statemachine::kv::redis::lua {

struct Permissions {
  bool may_write = true;
  /// Writes may use the headroom above the memory limit from the start.
  bool may_exceed_limit = false;
  /// Commands may name only the script's KEYS.
  bool has_declared_keys = false;
};

class Bridge {
 public:
  static constexpr std::size_t kCommandReplyBytesMax = 64U << 20U;

  struct Executed {
    std::string_view reply;  // RESP, valid until the next command
    std::uint64_t price;     // in instructions, beyond what the work meter has counted
  };

  /// `memory` is for the reply of one command.
  Bridge(Call& script, Arguments keys, const Permissions& permissions, std::span<char> memory);

  /// The caller fills these before execute().
  std::vector<std::string_view>& arguments() { return arguments_; }
  Executed execute();

  /// The protocol in which commands answer the script.
  bool resp3() const { return resp3_; }
  void set_resp3(bool resp3) { resp3_ = resp3; }
  std::uint64_t random(std::uint64_t bound) { return script_.random(bound); }

 private:
  std::string_view refusal(const CommandInfo* command) const;
  bool stays_within_keys(const CommandInfo& command) const;
  void run(const CommandInfo& command, Output& reply);

  Call& script_;
  Permissions permissions_;
  std::span<char> memory_;
  std::vector<std::string_view> sorted_keys_;  // only if the script has declared them
  std::vector<std::string_view> arguments_;
  bool resp3_ = false;
  bool has_written_ = false;
};

}  // namespace annulus::statemachine::kv::redis::lua
