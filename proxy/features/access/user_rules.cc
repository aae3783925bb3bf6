#include "proxy/features/access/user_rules.h"

#include <algorithm>
#include <unordered_map>
#include <unordered_set>
#include <utility>

#include "proxy/protocol/commands/command_errors.h"

namespace annulus::proxy {
namespace {

using acl::Selector;

// The functions that apply one rule return one of these reasons, or nothing.
constexpr std::string_view kBadRule = "Syntax error";
constexpr std::string_view kUnknownName = "Unknown command or category name in ACL";

/// Each rule of these kinds is compared with the earlier ones.
constexpr std::size_t kListedRulesMax = 1'000;

/// A selector that rules are being applied to. Its patterns have an index, because there may be
/// tens of thousands.
struct SelectorDraft {
  explicit SelectorDraft(Selector& its_selector)
      : selector(its_selector), channels(selector.channels.begin(), selector.channels.end()) {
    for (std::size_t i = 0; i < selector.keys.size(); ++i) keys[selector.keys[i].pattern] = i;
  }

  // Clearing a hash table would keep its buckets, and visit them all again the next time.
  void clear_keys() {
    selector.keys.clear();
    keys = decltype(keys)();
  }
  void clear_channels() {
    selector.channels.clear();
    channels = decltype(channels)();
  }

  Selector& selector;
  std::unordered_map<std::string, std::size_t> keys;  // to their places in the selector
  std::unordered_set<std::string> channels;
};

/// Rules that were written for Redis may name these commands and categories, which Annulus lacks.
constexpr std::string_view kAbsentCommands =
    "asking debug failover migrate module|load module|loadex module|unload pfdebug pfselftest "
    "psync replconf replicaof slaveof sync "
    // Redis 6
    "host: post stralgo "
    // Redis 7.4 to 8.8
    "@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk arcount ardel ardelrange "
    "arget argetrange argrep arinfo arinsert arlastitems arlen armget armset arnext arop arring "
    "arscan arseek arset delex digest hotkeys hotkeys|get hotkeys|help hotkeys|reset "
    "hotkeys|start hotkeys|stop increx trimslots vadd vcard vdim vemb "
    "vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim xackdel xcfgset xdelex "
    "xidmprecord xnack "
    // Valkey 8 to 9.1
    "client|capa client|import-source clusterscan commandlog commandlog|get commandlog|help "
    "commandlog|len commandlog|reset script|show";

bool is_known_command(std::string_view name) {
  for (std::string_view rest = kAbsentCommands; !rest.empty();) {
    if (acl::take_field(rest, ' ') == name) return true;
  }
  return std::ranges::any_of(all_commands(), [name](auto* row) { return row->name == name; });
}

/// A rule may also allow a command without subcommands for one first argument: "+select|0".
std::string_view check_command_name(std::string_view name, bool allows) {
  if (is_known_command(name)) return {};
  const std::size_t bar = name.rfind('|');
  const std::string_view before = name.substr(0, bar);
  // CLUSTER has subcommands in Redis, and none here.
  if (!is_known_command(before) || (!allows && before != "cluster")) return kUnknownName;
  if (before.find('|') != std::string_view::npos) {
    return "Allowing first-arg of a subcommand is not supported";
  }
  if (bar + 1 == name.size()) return kBadRule;
  const CommandInfo* const command = find_command(before);
  return command != nullptr && command->is_container() ? kUnknownName : "";
}

std::string_view add_command_rule(Selector& selector, bool allows, const std::string& name) {
  if (name == "@all") {
    selector.allows_other_commands = allows;
    selector.commands.clear();
    return {};
  }
  const bool is_category = name.starts_with('@');
  const acl::CategoryMask category = is_category ? acl::find_category(name.substr(1)) : 0;
  if (is_category && category == 0 && !is_known_command(name)) return kUnknownName;
  if (const auto error = is_category ? "" : check_command_name(name, allows); !error.empty()) {
    return error;
  }
  std::erase_if(selector.commands, [&name](const Selector::CommandRule& earlier) {
    return earlier.name.starts_with(name) &&
           (earlier.name.size() == name.size() || earlier.name[name.size()] == '|');
  });
  if (selector.commands.size() >= kListedRulesMax) {
    return "A selector may have at most 1000 rules for commands; use categories";
  }
  // A rule that names a service grants more than +@all does.
  const bool names_service = name.starts_with("service.") && name.find('|') != std::string::npos;
  if (names_service || !selector.commands.empty() || allows != selector.allows_other_commands) {
    selector.commands.push_back({allows, name, category});
  }
  return {};
}

/// `rule` is "~pattern", or has rights first: "%R~pattern".
std::string_view add_key_rule(SelectorDraft& draft, std::string_view rule) {
  std::vector<Selector::KeyPattern>& keys = draft.selector.keys;
  constexpr redis::KeyRights kBoth = redis::kReadRight | redis::kWriteRight;
  const std::size_t tilde = rule.find('~');
  const std::string letters = lower_case(rule.substr(0, tilde));
  const std::string pattern(rule.substr(tilde + 1));
  const bool is_all = tilde == 0 && pattern == "*";
  const auto star = draft.keys.find("*");
  if (!is_all && star != draft.keys.end() && keys[star->second].rights == kBoth) {
    return "Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not "
           "have any effect. Try 'resetkeys' to start with an empty list of patterns";
  }
  if (tilde == std::string_view::npos || letters == "%" ||
      letters.find_first_not_of("rw", 1) != std::string::npos) {
    return kBadRule;
  }
  redis::KeyRights rights = tilde == 0 ? kBoth : 0;
  for (const char letter : letters) {
    rights |= letter == 'r' ? redis::kReadRight : letter == 'w' ? redis::kWriteRight : 0;
  }
  if (is_all) draft.clear_keys();
  const auto [place, is_new] = draft.keys.try_emplace(pattern, keys.size());
  if (is_new) keys.push_back({pattern});
  keys[place->second].rights |= rights;
  return {};
}

std::string_view add_channel_rule(SelectorDraft& draft, std::string_view pattern) {
  if (pattern == "*") draft.clear_channels();
  if (draft.channels.contains("*")) {
    return "Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does "
           "not have any effect. Try 'resetchannels' to start with an empty list of channels";
  }
  if (draft.channels.emplace(pattern).second) draft.selector.channels.emplace_back(pattern);
  return {};
}

std::string_view apply_to_selector(SelectorDraft& draft, std::string_view rule) {
  if (has_space_or_null(rule)) return kBadRule;
  const std::string lower = lower_case(rule);
  if (lower == "allcommands" || lower == "nocommands") {
    return add_command_rule(draft.selector, lower == "allcommands", "@all");
  }
  // Valkey 9.1 can limit a user to some databases. Ignoring that would widen the user's rights.
  if (lower == "alldbs") return {};
  if (lower == "resetdbs" || lower.starts_with("db=")) {
    return "Annulus cannot limit a user to some databases";
  }
  if (lower == "allkeys") return add_key_rule(draft, "~*");
  if (lower == "allchannels") return add_channel_rule(draft, "*");
  if (rule[0] == '+' || rule[0] == '-') {
    return add_command_rule(draft.selector, rule[0] == '+', lower.substr(1));
  }
  if (rule[0] == '~' || rule[0] == '%') return add_key_rule(draft, rule);
  if (rule[0] == '&') return add_channel_rule(draft, rule.substr(1));
  if (lower == "resetkeys") draft.clear_keys();
  if (lower == "resetchannels") draft.clear_channels();
  return lower == "resetkeys" || lower == "resetchannels" ? "" : kBadRule;
}

/// `rules` are what stands between the parentheses.
std::string_view add_selector(User& user, std::string_view rules) {
  if (user.permissions.selectors.size() > kListedRulesMax) {
    return "A user may have at most 1000 selectors";
  }
  SelectorDraft draft(user.permissions.selectors.emplace_back());
  while (!rules.empty()) {
    const std::string_view rule = acl::take_field(rules, ' ');
    const std::string_view error = rule.empty() ? "" : apply_to_selector(draft, rule);
    if (!error.empty()) return error;
  }
  return {};
}

/// The rule begins with > or < for a password, and with # or ! for its hash.
std::string_view apply_password_rule(User& user, std::string_view rule) {
  const bool is_hashed = rule[0] == '#' || rule[0] == '!';
  const std::string hash = is_hashed ? std::string(rule.substr(1)) : hash_password(rule.substr(1));
  if (hash.size() != 64 || hash.find_first_not_of("0123456789abcdef") != std::string::npos) {
    return "The password hash must be exactly 64 characters and contain only lowercase "
           "hexadecimal characters";
  }
  std::vector<std::string>& hashes = user.password_hashes;
  if (rule[0] == '<' || rule[0] == '!') {
    return std::erase(hashes, hash) != 0
               ? ""
               : "The password you are trying to remove from the user does not exist";
  }
  if (std::ranges::find(hashes, hash) == hashes.end()) hashes.push_back(hash);
  user.needs_no_password = false;
  return hashes.size() > kListedRulesMax ? "A user may have at most 1000 passwords" : "";
}

/// `root` stands for the user's first selector, whose address changes when others are added.
std::string_view apply_rule(User& user, SelectorDraft& root, std::string_view rule) {
  const std::string lower = lower_case(rule);
  if (lower == "on" || lower == "off") {
    user.is_enabled = lower == "on";
  } else if (lower == "nopass" || lower == "resetpass") {
    user.needs_no_password = lower == "nopass";
    user.password_hashes.clear();
  } else if (lower == "reset") {
    user = {.name = std::move(user.name), .id = user.id};
    root.selector = {};
    root.clear_keys();
    root.clear_channels();
  } else if (lower == "clearselectors") {
    user.permissions.selectors.resize(1);
  } else if (rule.empty() || lower == "sanitize-payload" || lower == "skip-sanitize-payload") {
    return {};  // RESTORE always checks its payload.
  } else if (rule.find_first_of("><#!") == 0) {
    return apply_password_rule(user, rule);
  } else if (rule.starts_with('(')) {
    return add_selector(user, rule.substr(1, rule.size() - 2));
  } else {
    return apply_to_selector(root, rule);
  }
  return {};
}

std::string describe_selector(const Selector& selector) {
  std::string text;
  for (const std::string& part :
       {selector.describe_keys(),
        std::string(selector.covers_all_channels() ? "" : "resetchannels"),
        selector.describe_channels()}) {
    if (!part.empty()) text.append(part).append(" ");
  }
  return text + selector.describe_commands();
}

}  // namespace

std::string apply_rules(User& user, redis::Arguments rules) {
  Selector first_selector = user.permissions.selectors.front();
  SelectorDraft root(first_selector);
  for (std::size_t i = 0; i < rules.size(); ++i) {
    const std::string_view first = rules[i];
    std::string rule(first);
    // A selector may be spread over several arguments.
    while (rule.starts_with('(') && !rule.ends_with(')')) {
      if (++i == rules.size()) {
        return "ERR Unmatched parenthesis in acl selector starting at " + in_quotes(first) + ".";
      }
      rule.append(" ").append(rules[i]);
    }
    if (const std::string_view error = apply_rule(user, root, rule); !error.empty()) {
      return "ERR Error in ACL SETUSER modifier " + in_quotes(rule) + ": " + std::string(error);
    }
  }
  user.permissions.selectors.front() = std::move(first_selector);
  user.set_permissions(user.permissions);
  return {};
}

std::string describe_user(const User& user) {
  std::string text = "user " + user.name + (user.is_enabled ? " on " : " off ");
  if (user.needs_no_password) text += "nopass ";
  for (const std::string& hash : user.password_hashes) text.append("#").append(hash).append(" ");
  const std::vector<Selector>& selectors = user.permissions.selectors;
  text += describe_selector(selectors.front());
  for (std::size_t i = 1; i < selectors.size(); ++i) {
    text.append(" (").append(describe_selector(selectors[i])).append(")");
  }
  return text;
}

}  // namespace annulus::proxy
