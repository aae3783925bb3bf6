#include "services/redis/acl/permissions.h"

#include <algorithm>
#include <utility>

#include "services/kv/kv_glob.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/work_meter.h"
#include "services/redis/command_id.h"
#include "services/redis/command_table.h"

namespace annulus::statemachine::kv::redis::acl {
namespace {

using Reason = Refusal::Reason;

struct RankedRefusal {
  Refusal refusal;
  std::size_t objects_allowed = 0;  // before the one that was refused

  auto rank() const { return std::pair(refusal.reason, objects_allowed); }
};

/// Our own variants of a command of Redis follow the rules for that command.
std::string_view name_in_redis(const CommandInfo& command) {
  if (command.name.starts_with("eval_keys")) return command.has(kWrites) ? "eval" : "eval_ro";
  if (is_snapshot_command(command)) return "dump";
  return command.name.substr(
      0, command.name.ends_with(".piece") ? command.name.find('.') : command.name.size());
}

bool is_subcommand_of(std::string_view name, std::string_view container) {
  return name.size() > container.size() && name[container.size()] == '|' &&
         name.starts_with(container);
}

bool names_command(std::string_view rule, const CommandInfo& command, Arguments arguments) {
  if (rule == command.name || rule == name_in_redis(command)) return true;
  if (is_subcommand_of(command.name, rule)) return true;
  return is_subcommand_of(rule, command.name) && arguments.size() > 1 &&
         equals_ignoring_case(rule.substr(command.name.size() + 1), arguments[1]);
}

bool allows_command(const Selector& selector, const CommandInfo& command, Arguments arguments) {
  if (command.has(kNoAuth)) return true;
  const CategoryMask categories = selector.commands.empty() ? 0 : categories_of(command);
  for (auto rule = selector.commands.rbegin(); rule != selector.commands.rend(); ++rule) {
    const bool applies = rule->category != 0 ? (rule->category & categories) != 0
                                             : names_command(rule->name, command, arguments);
    if (applies) return rule->allows;
  }
  return selector.allows_other_commands;
}

/// Patterns of keys say nothing about a service. So a user who is limited to some keys needs a rule
/// with its name, such as "+service.call|exchange".
bool allows_service(const Selector& selector, const CommandInfo& command, Arguments arguments) {
  return selector.covers_all_keys(rights_for(command, arguments, true)) ||
         std::ranges::any_of(selector.commands, [&](const Selector::CommandRule& rule) {
           return rule.allows && is_subcommand_of(rule.name, command.name) &&
                  names_command(rule.name, command, arguments);
         });
}

/// A snapshot shows the names and values of all keys, and the code of all functions.
bool allows_snapshot(const Selector& selector) {
  return selector.covers_all_keys(kReadRight) &&
         allows_command(selector, *find_command("scan"), {}) &&
         allows_command(selector, *find_subcommand(*find_command("function"), "list"), {});
}

/// Bounds the work of one check, which is the product of the names and the patterns.
class CheckBudget {
 public:
  explicit CheckBudget(Rules rules) : rules_(rules) {}

  bool is_used_up() const {
    return rules_.bounds_commands() && work_before_ - work_left > kWorkMax;
  }
  /// Counts a look at so many patterns or arguments.
  void count(std::uint64_t items) const { count_work(rules_.bounds_commands() ? 40 * items : 0); }
  /// Nothing matches once the budget is used up.
  bool matches(std::string_view pattern, std::string_view name) const {
    return !is_used_up() && matches_glob(pattern, name, rules_);
  }

 private:
  static constexpr std::int64_t kWorkMax = 4'000'000'000;

  Rules rules_;
  std::int64_t work_before_ = work_left;
};

bool allows_key(const Selector& selector, std::string_view name, KeyRights rights,
                const CheckBudget& budget) {
  return std::ranges::any_of(selector.keys, [&](const Selector::KeyPattern& key) {
    budget.count(1);
    return (key.rights & rights) == rights && budget.matches(key.pattern, name);
  });
}

/// A pattern of PSUBSCRIBE must be one of the selector's own, as in Redis.
bool allows_channel(const Selector& selector, std::string_view name, bool is_pattern,
                    const CheckBudget& budget) {
  return !budget.is_used_up() &&
         std::ranges::any_of(selector.channels, [&](const std::string& pattern) {
           budget.count(1);
           return is_pattern && pattern != "*" ? pattern == name : budget.matches(pattern, name);
         });
}

Arguments channels_of(const CommandInfo& command, Arguments arguments) {
  if (command.id == CommandId::kSubscribe) return arguments.subspan(1);
  return command.name.ends_with("publish") ? arguments.subspan(1, 1) : Arguments();
}

/// SORT with a pattern can read any key.
Refusal sort_refusal(Arguments arguments) {
  const auto option = std::ranges::adjacent_find(arguments, [](auto name, auto pattern) {
    return equals_ignoring_case(name, "by") && pattern.find('*') != std::string_view::npos;
  });
  return {option != arguments.end() ? Reason::kSortBy : Reason::kSortGet, arguments[1]};
}

std::optional<RankedRefusal> check_selector(const Selector& selector, const CommandInfo& command,
                                            Arguments arguments, const CheckBudget& budget) {
  if (!allows_command(selector, command, arguments) ||
      (is_snapshot_command(command) && !allows_snapshot(selector)) ||
      (command.id == CommandId::kService && !allows_service(selector, command, arguments))) {
    return RankedRefusal{{Reason::kCommand, command.name}};
  }
  std::optional<RankedRefusal> refused;
  std::size_t allowed = 0;
  for_each_key(command, arguments, [&](const Key& key) {
    if (refused || key.space == kInternalSpace) return;
    if (!allows_key(selector, key.name, rights_for(command, arguments, allowed == 0), budget)) {
      refused = {{Reason::kKey, key.name}, allowed};
    }
    ++allowed;
  });
  if (refused) return refused;
  for (const std::string_view channel : channels_of(command, arguments)) {
    if (!allows_channel(selector, channel, command.name == "psubscribe", budget)) {
      return RankedRefusal{{Reason::kChannel, channel}, allowed};
    }
    ++allowed;
  }
  // The keys of the B-tree are numbers and ranges, which patterns cannot describe.
  if (command.group == "btree" && !selector.covers_all_keys(rights_for(command, arguments, true))) {
    return RankedRefusal{{Reason::kKey, arguments[1]}};
  }
  if (command.needs_any_key != nullptr && !selector.covers_all_keys(kReadRight) &&
      command.needs_any_key(arguments)) {
    return RankedRefusal{sort_refusal(arguments)};
  }
  return std::nullopt;
}

void decode_rule(std::string_view rule, Selector& selector) {
  if (rule.empty()) return;
  const std::string_view rest = rule.substr(1);
  if (rule[0] == '~') {
    selector.keys.push_back({std::string(rest), kReadRight | kWriteRight});
  } else if (rule.starts_with("%R~") || rule.starts_with("%W~")) {
    selector.keys.push_back(
        {std::string(rule.substr(3)), rule[1] == 'R' ? kReadRight : kWriteRight});
  } else if (rule[0] == '&') {
    selector.channels.emplace_back(rest);
  } else if (rule == "+@all" || rule == "-@all") {
    selector.allows_other_commands = rule[0] == '+';
  } else if (rule[0] == '+' || rule[0] == '-') {
    selector.commands.push_back({rule[0] == '+', std::string(rest),
                                 rest.starts_with('@') ? find_category(rest.substr(1)) : 0});
  }
}

}  // namespace

KeyRights rights_for(const CommandInfo& command, Arguments arguments, bool is_first_key) {
  if (command.key_rights != nullptr) return command.key_rights(arguments);
  if (!command.has(kWrites)) return command.has(kHidesContent) ? 0 : kReadRight;
  const KeyRights changes = kWriteRight | (command.has(kRevealsContent) ? kReadRight : 0);
  if (command.has(kStoresInFirstKey)) return is_first_key ? changes : kReadRight;
  if (!command.has(kStoresInLastKey)) return changes;
  if (!is_first_key) return kWriteRight;
  return command.has(kRevealsContent) ? changes : kReadRight;
}

std::string_view take_field(std::string_view& text, char separator) {
  const std::string_view field = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(field.size() + 1, text.size()));
  return field;
}

bool Selector::covers_all_keys(KeyRights rights) const {
  return std::ranges::any_of(keys, [rights](const KeyPattern& key) {
    return key.pattern == "*" && (key.rights & rights) == rights;
  });
}

bool Selector::covers_all_channels() const {
  return std::ranges::find(channels, "*") != channels.end();
}

std::string Selector::describe_commands() const {
  std::string text = allows_other_commands ? "+@all" : "-@all";
  for (const CommandRule& rule : commands) text.append(rule.allows ? " +" : " -").append(rule.name);
  return text;
}

std::string Selector::describe_keys() const {
  std::string text;
  for (const KeyPattern& key : keys) {
    text.append(text.empty() ? "" : " ");
    text.append(key.rights == kReadRight ? "%R~" : key.rights == kWriteRight ? "%W~" : "~");
    text.append(key.pattern);
  }
  return text;
}

std::string Selector::describe_channels() const {
  std::string text;
  for (const std::string& pattern : channels)
    text.append(text.empty() ? "&" : " &").append(pattern);
  return text;
}

Permissions Permissions::decode(std::string_view text) {
  Permissions permissions;
  for (;;) {
    for (std::string_view rules = take_field(text, '\t'); !rules.empty();) {
      decode_rule(take_field(rules, ' '), permissions.selectors.back());
    }
    if (text.empty()) return permissions;
    permissions.selectors.emplace_back();
  }
}

std::string Permissions::encode() const {
  std::string text;
  for (const Selector& selector : selectors) {
    text.append(text.empty() ? "" : "\t").append(selector.describe_commands());
    text.append(" ").append(selector.describe_keys());
    text.append(" ").append(selector.describe_channels());
  }
  return text;
}

std::optional<Refusal> Permissions::check(const CommandInfo& command, Arguments arguments,
                                          Rules rules) const {
  const CheckBudget budget(rules);
  RankedRefusal highest{{Reason::kCommand, command.name}};
  for (const Selector& selector : selectors) {
    const std::optional<RankedRefusal> refused =
        check_selector(selector, command, arguments, budget);
    if (!refused) return std::nullopt;
    budget.count(arguments.size());
    if (budget.is_used_up()) return Refusal{Reason::kTooCostly, command.name};
    if (refused->rank() > highest.rank()) highest = *refused;
  }
  return highest.refusal;
}

bool Permissions::may_receive(std::string_view channel, bool is_pattern) const {
  const CheckBudget budget(Rules{});
  return std::ranges::any_of(selectors, [&](const Selector& selector) {
    return allows_channel(selector, channel, is_pattern, budget);
  });
}

bool Permissions::is_unrestricted() const {
  return std::ranges::any_of(selectors, [](const Selector& selector) {
    return selector.allows_other_commands && selector.commands.empty() &&
           selector.covers_all_keys(kReadRight | kWriteRight) && selector.covers_all_channels();
  });
}

}  // namespace annulus::statemachine::kv::redis::acl
