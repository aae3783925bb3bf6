// What one user may do, and the check of a command against that. A proxy checks the commands of its
// clients. It sends the permissions along with a script, and the replicas check what that calls.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/redis/acl/categories.h"
#include "services/redis/acl/refusal.h"

namespace annulus::statemachine::kv::redis::acl {

/// One set of commands, with the keys and the channels that they may use.
struct Selector {
  struct CommandRule {
    bool allows = false;
    std::string name;           // "@read", "get", "config|set" or "select|0", in lower case
    CategoryMask category = 0;  // if the name is that of a category
  };
  struct KeyPattern {
    std::string pattern;
    KeyRights rights = 0;
  };

  bool covers_all_keys(KeyRights rights) const;
  bool covers_all_channels() const;

  // These return the rules as ACL GETUSER shows them.
  std::string describe_commands() const;
  std::string describe_keys() const;
  std::string describe_channels() const;

  bool allows_other_commands = false;  // that no rule names
  std::vector<CommandRule> commands;   // The last one that names a command decides.
  std::vector<KeyPattern> keys;
  std::vector<std::string> channels;
};

/// A command is allowed if one selector allows it with all of its keys and channels.
struct Permissions {
  /// Reads what encode() has written. It accepts any text, and ignores words that are no rules.
  static Permissions decode(std::string_view text);
  /// Spaces separate the rules, and tabs the selectors. No rule contains white space.
  std::string encode() const;

  /// The number of arguments fits the command's arity. The result refers to them.
  std::optional<Refusal> check(const CommandInfo& command, Arguments arguments,
                               Rules rules = {}) const;
  bool may_receive(std::string_view channel, bool is_pattern) const;
  bool is_unrestricted() const;

  std::vector<Selector> selectors = std::vector<Selector>(1);
};

/// It reads the arguments only if the command has `key_rights`.
KeyRights rights_for(const CommandInfo& command, Arguments arguments, bool is_first_key);

/// Takes the text before the next separator, and that separator, off the front of `text`.
std::string_view take_field(std::string_view& text, char separator);

}  // namespace annulus::statemachine::kv::redis::acl
