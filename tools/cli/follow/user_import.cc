#include "tools/cli/follow/user_import.h"

#include <array>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <iterator>
#include <map>
#include <sstream>

#include "dataplane/quoting.h"
#include "proxy/features/access/user_rules.h"
#include "proxy/protocol/users/password.h"
#include "services/redis/settings/settings_protocol.h"
#include "tools/cli/follow/source_connection.h"

namespace annulus::tools {
namespace {

/// A file has comments and redundant rules besides what the cluster stores.
constexpr std::size_t kAclFileBytesMax = 4 * statemachine::kv::redis::kSettingsBytesMax;

struct ListedUser {
  std::vector<std::string> rules;
  proxy::User user;
};
using UserList = std::map<std::string, ListedUser, std::less<>>;

/// `origin` names the file or the server in an error.
Result<UserList> parse_users(const std::vector<std::string>& lines, const std::string& origin) {
  UserList users;
  for (std::size_t i = 0; i < lines.size(); ++i) {
    std::istringstream words(lines[i]);
    std::string keyword;
    std::string name;
    words >> keyword >> name;
    if (keyword.empty() || keyword.starts_with('#')) continue;
    std::string place = origin + ", line " + std::to_string(i + 1);
    if (keyword != "user" || name.empty()) {
      return Error{place + ": a line must have the form 'user NAME RULES...'"};
    }
    place += ", user " + rdb::quoted_name(name) + ": ";
    ListedUser listed{{std::istream_iterator<std::string>(words), {}}, {.name = name}};
    std::string error =
        proxy::apply_rules(listed.user, RedisPort::Words(listed.rules.begin(), listed.rules.end()));
    if (!error.empty()) {
      if (error.ends_with('.')) error.pop_back();
      return Error{place + log_text(error) + "; correct or remove that rule"};
    }
    if (!users.emplace(name, std::move(listed)).second) {
      return Error{place + "an earlier line has the same user; remove one of them"};
    }
  }
  if (users.empty()) return Error{origin + " has no users; check --users"};
  return users;
}

Result<UserList> read_users_of_file(const std::string& path) {
  std::string text(kAclFileBytesMax + 1, '\0');
  std::ifstream file(path);
  if (file.read(text.data(), std::ssize(text))) {
    return Error{path + " is too large for an ACL file; check --users"};
  }
  if (!file.eof()) {
    return Error{path + ": " + std::strerror(errno) +
                 "; give --users an ACL file or a redis:// URL"};
  }
  std::vector<std::string> lines;
  for (std::string_view rest(text.data(), static_cast<std::size_t>(file.gcount()));
       !rest.empty();) {
    lines.emplace_back(proxy::acl::take_field(rest, '\n'));
  }
  return parse_users(lines, path);
}

Result<UserList> read_users_of_server(RedisPort& port) {
  Result<FlatReply> listed = port.call({"ACL", "LIST"});
  const Result<std::string> version =
      listed ? port.info_text("server", "redis_version") : listed.error();
  if (!version) return version.error();
  // Redis 6.0 has no rules for channels, and lets every user use all of them.
  if (version->starts_with("6.0.")) {
    for (std::string& line : listed->values) line += " allchannels";
  }
  return parse_users(listed->values, "ACL LIST of " + port.address());
}

Result<UserList> read_users_of_source(const FollowArguments& arguments) {
  if (arguments.url.find("://") == std::string::npos) return read_users_of_file(arguments.url);
  const Result<SourceOptions> source = SourceOptions::from(arguments, "--users");
  Result<RedisPort> port = source ? log_in_to_source(*source) : source.error();
  if (!port) return port.error();
  return read_users_of_server(*port);
}

const proxy::User* find_listed(const UserList& users, std::string_view name) {
  const auto found = users.find(name);
  return found == users.end() ? nullptr : &found->second.user;
}

/// Returns whether a client without a password may gain rights by this user.
bool opens_cluster(const proxy::User& user, const UserList& present) {
  const proxy::User* before = find_listed(present, user.name);
  if (before == nullptr) before = find_listed(present, proxy::kDefaultUser);
  const bool was_open =
      before != nullptr && before->is_open() &&
      (before->is_unrestricted || before->encoded_permissions == user.encoded_permissions);
  return user.is_open() && !was_open;
}

bool can_repair_users(const proxy::User& user, std::string_view password) {
  const std::array<std::string_view, 3> command{"ACL", "SETUSER", user.name};
  return user.accepts(password) && !user.permissions.check(*proxy::find_command(command), command);
}

/// Returns a line for each outcome that needs --force.
Result<std::string> describe_dangers(const UserList& imported, const UserList& present,
                                     const RedisPortOptions& cluster) {
  const Result<std::string> password = proxy::read_password(cluster.password_file);
  if (!password) return password.error();
  std::string dangers;
  for (const auto& [name, listed] : imported) {
    if (!opens_cluster(listed.user, present)) continue;
    dangers += "\n- The user " + rdb::quoted_name(name) +
               " lets clients in without a password. Give it one, or turn it off.";
  }
  const proxy::User* const own =
      find_listed(imported, cluster.user.empty() ? proxy::kDefaultUser : cluster.user);
  if (own != nullptr && !can_repair_users(*own, *password)) {
    dangers += "\n- Your login as " + rdb::quoted_name(own->name) +
               " is locked out, or loses ACL SETUSER. Log in with --user as an administrator whom "
               "the import does not change.";
  }
  return dangers;
}

Status store_users(const UserList& users, RedisPort& port) {
  if (users.empty()) return {};
  RedisPort::Words command{"ACL"};
  for (const auto& [name, listed] : users) {
    command.insert(command.end(), {command.size() == 1 ? "SETUSER" : "user", name, "reset"});
    command.insert(command.end(), listed.rules.begin(), listed.rules.end());
  }
  const Result<FlatReply> reply = port.call(command);
  if (reply) return {};
  const std::string& error = reply.error().message;
  if (!port.is_settled()) {
    return Error{error + ". The cluster has either all of the users or none; see ACL LIST."};
  }
  return Error{error + ". No user was changed."};
}

}  // namespace

Status import_users(const FollowArguments& source, const RedisPortOptions& cluster,
                    bool is_forced) {
  Result<UserList> imported = read_users_of_source(source);
  Result<RedisPort> port = imported ? RedisPort::connect(cluster) : imported.error();
  const Result<UserList> present = port ? read_users_of_server(*port) : port.error();
  const Result<std::string> dangers =
      present ? describe_dangers(*imported, *present, cluster) : present.error();
  if (!dangers) return Error{dangers.error().message + ". No user was changed."};
  if (!dangers->empty() && !is_forced) {
    return Error{"the import would have these effects:" + *dangers +
                 "\nNo user was changed. Add --force to import them nevertheless."};
  }
  const std::size_t count = imported->size();
  // Storing an open default user would disable a password file that a proxy has, or gets later.
  const proxy::User* const wanted = find_listed(*imported, proxy::kDefaultUser);
  const proxy::User* const found = find_listed(*present, proxy::kDefaultUser);
  if (wanted != nullptr && found != nullptr && wanted->is_open() &&
      proxy::describe_user(*wanted) == proxy::describe_user(*found)) {
    imported->erase(found->name);
  }
  if (Status stored = store_users(*imported, *port); !stored) return stored;
  if (!dangers->empty()) say("Warning: --force has allowed these effects:" + *dangers);
  if (imported->contains(proxy::kDefaultUser)) {
    say("The default user was replaced, so the proxies no longer use their own passwords.");
  }
  say("Imported " + std::to_string(count) + (count == 1 ? " user." : " users."));
  return {};
}

}  // namespace annulus::tools
