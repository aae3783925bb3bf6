#include "proxy/features/access/acl_commands.h"

#include <openssl/rand.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <map>
#include <string>
#include <vector>

#include "dataplane/random_epoch.h"
#include "proxy/features/access/user_rules.h"
#include "proxy/protocol/commands/command_errors.h"
#include "services/redis/errors.h"
#include "services/redis/settings/settings_protocol.h"

namespace annulus::proxy {
namespace {

constexpr std::int64_t kPasswordBitsMax = 4'096;

using Words = std::vector<std::string>;

struct UserRules {
  std::string name;
  std::vector<std::string_view> rules = {};
};

/// The limits leave room for a command that sets all users that can be stored.
std::string check_size(const Words& words) {
  constexpr std::size_t kBytesMax = 2 * redis::kSettingsBytesMax;
  constexpr std::size_t kRulesMax = 200'000;
  std::size_t bytes = 0;
  std::size_t rules = 0;
  for (const std::string& word : words) {
    bytes += word.size();
    rules += 1 + static_cast<std::size_t>(std::ranges::count(word, ' '));
  }
  if (bytes <= kBytesMax && rules <= kRulesMax) return {};
  return "ERR ACL SETUSER is too large: it takes at most " + std::to_string(kRulesMax) +
         " rules of " + std::to_string(kBytesMax) + " bytes together; give the users fewer rules";
}

SettingsSync::Outcome set_user(ClusterSettings& settings, const UserRules& change) {
  const auto& [name, rules] = change;
  if (has_space_or_null(name)) {
    return {.error = "ERR Usernames can't contain spaces or null characters"};
  }
  const std::shared_ptr<const User> old = settings.find_stored_user(name);
  User user = old != nullptr ? *old : User{.name = name, .id = dataplane::random_epoch()};
  if (std::string error = apply_rules(user, rules); !error.empty()) return {.error = error};
  settings.users[name] = std::make_shared<const User>(std::move(user));
  return {};
}

/// As in an ACL file, the word "user" and a name begin the rules of another user.
SettingsSync::Outcome set_users(ClusterSettings& settings, const Words& words) {
  if (std::string error = check_size(words); !error.empty()) return {.error = error};
  // The rules of a name that is repeated are joined, because each change copies the user.
  std::vector<UserRules> changes;
  std::map<std::string_view, std::size_t> places;
  for (auto name = words.begin();;) {
    auto next = std::find(name + 1, words.end(), "user");
    if (next == words.end() - 1) ++next;  // Without a name, the word is a wrong rule.
    const auto [place, is_new] = places.try_emplace(*name, changes.size());
    if (is_new) changes.push_back({*name});
    std::vector<std::string_view>& rules = changes[place->second].rules;
    rules.insert(rules.end(), name + 1, next);
    if (next == words.end()) break;
    name = next + 1;
  }
  for (const UserRules& change : changes) {
    SettingsSync::Outcome outcome = set_user(settings, change);
    if (!outcome.error.empty()) return outcome;
  }
  return {};
}

SettingsSync::Outcome delete_users(ClusterSettings& settings, const Words& names) {
  std::size_t deleted = 0;
  for (const std::string& name : names) {
    if (name == kDefaultUser) return {.error = "ERR The 'default' user cannot be removed"};
    deleted += settings.users.erase(name);
  }
  return {.reply = ":" + std::to_string(deleted) + "\r\n"};
}

void write_texts(const auto& texts, RespWriter& writer) {
  writer.array(texts.size());
  for (const auto& text : texts) writer.bulk(text);
}

void list_category(std::string_view name, RespWriter& writer) {
  const acl::CategoryMask category = acl::find_category(lower_case(name));
  if (category == 0) return writer.error("ERR Unknown category " + in_quotes(name));
  std::vector<std::string_view> names;
  for (const CommandInfo* command : all_commands()) {
    if ((acl::categories_of(*command) & category) != 0) names.push_back(command->name);
  }
  write_texts(names, writer);
}

void write_selector(const acl::Selector& selector, RespWriter& writer) {
  writer.bulk("commands");
  writer.bulk(selector.describe_commands());
  writer.bulk("keys");
  writer.bulk(selector.describe_keys());
  writer.bulk("channels");
  writer.bulk(selector.describe_channels());
}

void write_user(const User* user, RespWriter& writer) {
  if (user == nullptr) return writer.null();
  writer.map(6);
  writer.bulk("flags");
  writer.set(user->needs_no_password ? 2 : 1);
  writer.bulk(user->is_enabled ? "on" : "off");
  if (user->needs_no_password) writer.bulk("nopass");
  writer.bulk("passwords");
  write_texts(user->password_hashes, writer);
  const std::span<const acl::Selector> selectors = user->permissions.selectors;
  write_selector(selectors.front(), writer);
  writer.bulk("selectors");
  writer.array(selectors.size() - 1);
  for (const acl::Selector& selector : selectors.subspan(1)) {
    writer.map(3);
    write_selector(selector, writer);
  }
}

void list_users(const ClusterSettings& settings, bool with_rules, RespWriter& writer) {
  ClusterSettings::Users users = settings.users;
  users[std::string(kDefaultUser)] = settings.find_user(kDefaultUser);
  writer.array(users.size());
  for (const auto& [name, user] : users) writer.bulk(with_rules ? describe_user(*user) : name);
}

void generate_password(redis::Arguments options, RespWriter& writer) {
  std::int64_t bits = 256;
  if (!options.empty() && !parse_integer(options[0], bits)) return writer.error(redis::kNotInteger);
  if (bits <= 0 || bits > kPasswordBitsMax) {
    return writer.error(
        "ERR ACL GENPASS argument must be the number of bits for the output password, a positive "
        "number up to 4096");
  }
  std::array<unsigned char, kPasswordBitsMax / 8> bytes{};
  if (RAND_bytes(bytes.data(), bytes.size()) != 1) {
    return writer.error("ERR OpenSSL has no random numbers; make the password elsewhere");
  }
  const std::string digits = to_hex({reinterpret_cast<const char*>(bytes.data()), bytes.size()});
  writer.bulk(digits.substr(0, static_cast<std::size_t>(bits + 3) / 4));
}

void show_log(ThreadState& state, redis::Arguments options, Nanos now, RespWriter& writer) {
  AclLog& log = state.shared.acl_log;
  std::int64_t count = 10;
  if (!options.empty() && equals_ignoring_case(options[0], "RESET")) {
    log.clear();
    return writer.ok();
  }
  if (!options.empty() && !parse_integer(options[0], count)) {
    return writer.error(redis::kNotInteger);
  }
  log.write(static_cast<std::size_t>(std::max<std::int64_t>(count, 0)), now, writer);
}

void dry_run(const User* user, redis::Arguments options, RespWriter& writer) {
  using Reason = acl::Refusal::Reason;
  if (user == nullptr) return writer.error("ERR User " + in_quotes(options[0]) + " not found");
  const redis::Arguments arguments = options.subspan(1);
  const CommandInfo* const command = find_command(arguments);
  if (command == nullptr || command->has(redis::kInternal)) {
    return writer.error("ERR Command " + in_quotes(arguments[0]) + " not found");
  }
  if (!command->accepts(arguments.size())) return writer.error(arity_error(command->name));
  const std::optional<acl::Refusal> refusal = user->permissions.check(*command, arguments);
  if (!refusal) return writer.ok();
  const std::string begin = "This user has no permissions to ";
  const std::string object = "'" + std::string(refusal->object) + "'";
  switch (refusal->reason) {
    case Reason::kCommand:
      return writer.bulk(begin + "run the " + object + " command");
    case Reason::kKey:
      return writer.bulk(begin + "access the " + object + " key");
    case Reason::kChannel:
      return writer.bulk(begin + "access the " + object + " channel");
    case Reason::kTooCostly:
      return writer.bulk(acl::error_of(*refusal, false).substr(std::strlen("ERR ")));
    default:
      return writer.bulk(begin + "read all keys, as a pattern of SORT may");
  }
}

}  // namespace

SettingsSync::Edit acl_edit(const CommandInfo& command, redis::Arguments arguments) {
  if (command.name != "acl|setuser" && command.name != "acl|deluser") return nullptr;
  return [edit = command.name == "acl|setuser" ? set_users : delete_users,
          words = Words(arguments.begin() + 2, arguments.end())](ClusterSettings& settings) {
    return edit(settings, words);
  };
}

void execute_acl_command(ThreadState& state, const CommandInfo& command, redis::Arguments arguments,
                         const Connection& caller, Nanos now, RespWriter& writer) {
  const ClusterSettings& settings = *state.shared.cluster_settings;
  const std::string_view name = command.name.substr(command.name.find('|') + 1);
  const redis::Arguments options = arguments.subspan(2);
  if (name == "dryrun") return dry_run(settings.find_user(options[0]).get(), options, writer);
  if (options.size() > 1) {
    return writer.error("ERR unknown subcommand or wrong number of arguments for " +
                        in_quotes(arguments[1]) + ". Try ACL HELP.");
  }
  if (name == "cat" && options.empty()) return write_texts(acl::kCategoryNames, writer);
  if (name == "cat") return list_category(options[0], writer);
  if (name == "genpass") return generate_password(options, writer);
  if (name == "getuser") return write_user(settings.find_user(options[0]).get(), writer);
  if (name == "list" || name == "users") return list_users(settings, name == "list", writer);
  if (name == "log") return show_log(state, options, now, writer);
  if (name == "whoami") return writer.bulk(caller.user_name());
  writer.error(
      "ERR This Redis instance is not configured to use an ACL file. Users are part of the "
      "replicated state, so ACL SETUSER has saved them already");
}

}  // namespace annulus::proxy
