#include "proxy/connections/logins.h"

#include <cstdio>
#include <utility>

#include "proxy/connections/thread_pause.h"
#include "proxy/features/administration/client_commands.h"
#include "proxy/features/pubsub/subscribers.h"
#include "proxy/state/grants.h"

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

bool may_go_on(const ThreadState& thread, const Connection& connection, const User& user) {
  constexpr std::string_view kMonitorName = "monitor";
  if (connection.is_monitor &&
      user.permissions.check(*find_command(kMonitorName), {&kMonitorName, 1})) {
    return false;
  }
  if (connection.waiter != 0 && !thread.blocked->is_permitted(connection, user)) return false;
  return thread.subscribers->has_only(connection, [&user](ChannelKind kind, std::string_view name) {
    return user.permissions.may_receive(name, kind == ChannelKind::kPattern);
  });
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

std::string_view log_in(ThreadState& state, Connection& connection, const Credentials& credentials,
                        Nanos now) {
  const ClusterSettings& settings = *state.shared.cluster_settings;
  if (are_valid(settings, credentials)) {
    connection.set_user(settings.find_user(credentials.user));
    connection.login_ticket = connection.attempt_ticket;
    return {};
  }
  if (!settings.is_known && credentials.user != kDefaultUser) {
    return "LOADING the proxy has not read the users from the cluster yet";
  }
  add_to_log(state, connection,
             {.reason = "auth",
              .object = connection.last_command->id == CommandId::kHello ? "HELLO" : "AUTH",
              .user = std::string(credentials.user.substr(0, kLoggedBytesMax)),
              .at = now});
  return kWrongPassword;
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

void change_own_password(ThreadState& state, const std::string& password, Nanos now) {
  const ThreadPause pause(state, now);
  auto settings = std::make_shared<ClusterSettings>(*state.shared.cluster_settings);
  settings->own_default_user = std::make_shared<const User>(User::with_all_rights(password));
  warn_of_unused_password(*settings, password);
  state.shared.password = password;
  state.shared.cluster_settings = std::move(settings);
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

void review_login(ThreadState& thread, Connection& connection) {
  const SharedState& shared = thread.shared;
  const User& old = *connection.user;
  const std::shared_ptr<const User> user = shared.cluster_settings->find_user(old.name);
  const bool is_gone = user == nullptr || user->id != old.id ||
                       (!shared.settings_readings.is_confirmed(connection.login_ticket) &&
                        user->login_grant != old.login_grant && narrows_login(old, *user));
  const bool is_narrowed =
      !is_gone && !user->is_unrestricted && user->encoded_permissions != old.encoded_permissions;
  if (is_gone || (is_narrowed && !may_go_on(thread, connection, *user))) {
    return thread.connections->close_after_replies(connection, ProxyCounter::kCloseKilled);
  }
  // The queued commands are encoded, and cannot be checked again.
  if (is_narrowed && connection.transaction.count() != 0) {
    connection.transaction.fail(Transaction::Failure::kPermissionsChanged);
  }
  connection.set_user(user);
  if (connection.waiter != 0) connection.grant = grant_for(thread, connection);
}

void review_logins(ThreadState& thread, bool were_users_known) {
  const ClusterSettings& settings = *thread.shared.cluster_settings;
  // Until the users are known, clients log in with the proxy's own password.
  const bool were_wrongly_admitted =
      !were_users_known && !are_valid(settings, {kDefaultUser, thread.shared.password});
  for (Connection& connection : thread.connections->all()) {
    if (!connection.open() || connection.is_sentinel || connection.user == nullptr) continue;
    if (!were_wrongly_admitted) {
      review_login(thread, connection);
      continue;
    }
    if (connection.transaction.count() != 0) {
      connection.transaction.fail(Transaction::Failure::kPermissionsChanged);
    }
    connection.set_user(nullptr);
  }
}

}  // namespace annulus::proxy
