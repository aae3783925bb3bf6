// Executes the commands that one run of a script calls: it checks what the script may do, and
// keeps a savepoint for its writes. It never calls Lua, so Lua's errors never pass through it or
// through a command.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>
#include <vector>

#include "services/lua/budgets.h"
#include "services/redis/acl/permissions.h"
#include "services/redis/call.h"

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
    std::string_view reply;             // RESP, valid until the next command
    std::uint64_t price = 0;            // in instructions, beyond what the work meter has counted
    Ending ending = Ending::kFinished;  // Any other ends the script.
  };

  /// `memory` is for the reply of one command.
  Bridge(Call& script, Arguments keys, const Permissions& permissions, const Budgets& budgets,
         std::span<char> memory);
  Bridge(const Bridge&) = delete;
  Bridge& operator=(const Bridge&) = delete;
  /// The script's writes become final.
  ~Bridge();

  /// Takes back the script's writes. Returns false at feature level 2, where they stay.
  bool roll_back();
  /// The error of the command that has ended the script with kBeyondLimits or kAtBorder.
  std::string_view limit_error() const { return limit_error_; }

  /// The caller fills these before execute().
  std::vector<std::string_view>& arguments() { return arguments_; }
  Executed execute();
  /// Returns null if the arguments name no command.
  const CommandInfo* find() const;
  /// Returns why the script's user may not run the command with these arguments.
  std::optional<acl::Refusal> check_user(const CommandInfo& command) const;

  /// The protocol in which commands answer the script.
  bool resp3() const { return resp3_; }
  void set_resp3(bool resp3) { resp3_ = resp3; }
  std::uint64_t random(std::uint64_t bound) { return script_.random(bound); }

 private:
  bool fits_arity(const CommandInfo& command) const;
  std::string_view refusal(const CommandInfo* command);
  bool stays_within_keys(const CommandInfo& command) const;
  Call::Outcome run(const CommandInfo& command, Output& reply);
  Ending settle_budgets();

  Call& script_;
  Permissions permissions_;
  std::optional<acl::Permissions> user_;  // unless the user may do everything
  std::string user_error_;
  Budgets budgets_;
  const bool is_level2_;
  const bool has_level_4_;
  std::span<char> memory_;
  std::vector<std::string_view> sorted_keys_;  // only if the script has declared them
  std::vector<std::string_view> arguments_;
  bool resp3_ = false;
  bool has_written_ = false;
  std::int64_t keys_paid_for_ = 0;
  std::string_view limit_error_;
};

}  // namespace annulus::statemachine::kv::redis::lua
