#include "proxy/connections/logins.h"

#include <cstdio>
#include <utility>

#include "proxy/connections/client_line.h"
#include "proxy/connections/thread_pause.h"

namespace annulus::proxy {
namespace {

/// Clients choose the names that the log keeps, so it cuts them.
constexpr std::size_t kLoggedBytesMax = 1'024;

void add_to_log(ThreadState& state, const Connection& connection, AclLog::Entry entry) {
  state.counters[ProxyCounter::kAccessDenied].add();
  if (entry.context.empty()) entry.context = connection.transaction.open() ? "multi" : "toplevel";
  entry.client = client_line(state.shared, connection, entry.at);
  entry.client.pop_back();  // its line end
  entry.updated_unix_ms = state.unix_time_us() / 1'000;
  state.shared.acl_log.add(std::move(entry), state.shared.settings.acl_log_entries_max());
}

}  // namespace

std::optional<Credentials> credentials_in(const CommandInfo& command, redis::Arguments arguments) {
  if (command.id == CommandId::kAuth) {
    return Credentials{arguments.size() == 2 ? kDefaultUser : arguments[1], arguments.back()};
  }
  for (std::size_t i = 2; command.id == CommandId::kHello && i + 2 < arguments.size(); i += 2) {
    if (equals_ignoring_case(arguments[i], "AUTH")) return {{arguments[i + 1], arguments[i + 2]}};
  }
  return std::nullopt;
}

bool are_valid(const ClusterSettings& settings, const Credentials& credentials) {
  const std::shared_ptr<const User> user = settings.find_user(credentials.user);
  return user != nullptr && user->accepts(credentials.password);
}

std::string log_in(ThreadState& state, Connection& connection, const Credentials& credentials,
                   Nanos now) {
  const ClusterSettings& settings = *state.shared.cluster_settings;
  if (are_valid(settings, credentials)) {
    // While commands are ordered, the replicas check the login. A Sentinel's clients get no data,
    // and need it to find another proxy.
    if (state.refuses_commands && !connection.is_sentinel &&
        may_be_revoked(state, credentials.user, now)) {
      return connection.pipeline.refuse(kUnconfirmedUser, Retry::kByLibrary);
    }
    connection.set_user(settings.find_user(credentials.user));
    connection.login_ticket = connection.attempt_ticket;
    return {};
  }
  if (!settings.is_known && credentials.user != kDefaultUser) {
    return connection.pipeline.refuse("the proxy has not read the users from the cluster yet",
                                      Retry::kByLibrary);
  }
  add_to_log(state, connection,
             {.reason = "auth",
              .object = connection.last_command->id == CommandId::kHello ? "HELLO" : "AUTH",
              .user = std::string(credentials.user.substr(0, kLoggedBytesMax)),
              .at = now});
  return std::string(kWrongPassword);
}

void log_refusal(ThreadState& state, const Connection& connection, const acl::Refusal& refusal,
                 bool is_in_script, Nanos now) {
  using Reason = acl::Refusal::Reason;
  add_to_log(state, connection,
             {.reason = refusal.reason == Reason::kCommand   ? "command"
                        : refusal.reason == Reason::kChannel ? "channel"
                                                             : "key",
              .context = is_in_script ? "lua" : "",
              .object = std::string(refusal.object.substr(0, kLoggedBytesMax)),
              .user = std::string(connection.user_name()),
              .at = now});
}

void warn_of_unused_password(const ClusterSettings& settings, const std::string& password) {
  if (password.empty() || are_valid(settings, {kDefaultUser, password})) return;
  std::fputs(
      "warning: the proxy's password is not used, because ACL SETUSER has changed the default "
      "user; set override_default_user if you are locked out\n",
      stderr);
}

void change_own_password(ConnectionTable& connections, const std::string& password, Nanos now) {
  const ThreadPause pause(connections, now);
  SharedState& shared = connections.state().shared;
  auto settings = std::make_shared<ClusterSettings>(*shared.cluster_settings);
  settings->own_default_user = std::make_shared<const User>(User::with_all_rights(password));
  warn_of_unused_password(*settings, password);
  shared.password = password;
  shared.cluster_settings = std::move(settings);
}

Grant grant_for(const ThreadState& thread, const Connection& connection) {
  const SharedState& shared = thread.shared;
  const User& user = *connection.user;
  if (thread.common_grant == 0 ||
      (shared.cluster_settings->overrides_default_user && user.name == kDefaultUser)) {
    return 0;
  }
  return shared.settings_readings.is_confirmed(connection.login_ticket) ? user.grant
                                                                        : user.login_grant;
}

}  // namespace annulus::proxy
