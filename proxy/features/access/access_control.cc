#include "proxy/features/access/access_control.h"

#include "proxy/connections/logins.h"
#include "proxy/protocol/commands/command_errors.h"

namespace annulus::proxy {
namespace {

/// The other commands show no data. A proxy that cannot reach the cluster must answer them, such as
/// INFO, so they go by its own password until it knows the users.
bool needs_known_users(const Connection& connection, const CommandInfo& command) {
  if (connection.transaction.open()) {
    return command.id == CommandId::kExec && connection.transaction.any_replicated();
  }
  return is_replicated(command) || command.id == CommandId::kSubscribe ||
         command.id == CommandId::kWatch || command.id == CommandId::kConfigSet ||
         command.id == CommandId::kAcl || command.id == CommandId::kMonitor ||
         command.id == CommandId::kClientPause || command.id == CommandId::kClientTracking;
}

/// No replica sees these commands, so none could refuse them. Health checks send ROLE.
bool needs_current_settings(const CommandInfo& command) {
  return command.id == CommandId::kAcl ||
         (command.has(redis::kAdmin) && !command.has(redis::kFast));
}

}  // namespace

bool AccessControl::waits_for_reading(Connection& connection, bool is_needed, bool is_precaution,
                                      Nanos now) {
  if (connection.has_read_settings) return false;
  return (is_precaution && sync_.confirm_for(connection, now)) ||
         (is_needed && sync_.read_for(connection, now));
}

/// Returns false if the connection must first wait for its pending commands.
bool AccessControl::takes_grant(Connection& connection) {
  const Grant grant = grant_for(state_, connection);
  if (grant != connection.grant && connection.pending != 0) {
    connection.settling = true;
    return false;
  }
  connection.grant = grant;
  return true;
}

Gate AccessControl::admit(Connection& connection, const CommandInfo& command,
                          redis::Arguments arguments, Nanos now, std::string& error) {
  const ClusterSettings& settings = *state_.shared.cluster_settings;
  const bool needs_users = needs_known_users(connection, command);
  if (!settings.is_known && needs_users) return submitter_.wait_or_refuse(connection);
  // A connection misses the changes that come while it is between two threads.
  if (connection.has_moved && connection.user != nullptr) {
    logins_.review(connection);
    if (connection.closing) return Gate::kRefused;
  }
  std::shared_ptr<const User> implicit_user;
  if (connection.user == nullptr) implicit_user = settings.find_user(kDefaultUser);
  const User& user = implicit_user != nullptr ? *implicit_user : *connection.user;
  const bool is_logged_in = implicit_user == nullptr || user.is_open();

  const std::optional<Credentials> credentials = credentials_in(command, arguments);
  const std::optional<acl::Refusal> refusal =
      is_logged_in ? user.permissions.check(command, arguments) : std::nullopt;
  const bool is_outdated = sync_.is_outdated(now);
  // The default user may have got a password meanwhile, so outdated settings log nobody in.
  const bool can_stay_anonymous =
      !needs_users && command.id != CommandId::kMulti && !connection.transaction.open();
  if ((credentials || implicit_user != nullptr) && !connection.has_read_settings) {
    connection.attempt_ticket = state_.shared.settings_readings.take_ticket();
  }
  const bool needs_reading = refusal || (credentials && !are_valid(settings, *credentials)) ||
                             (command.id == CommandId::kAcl && command.has(redis::kAdmin)) ||
                             (is_outdated && settings.is_known);
  const bool should_confirm =
      credentials || connection.was_revoked || (is_logged_in && needs_current_settings(command));
  if (waits_for_reading(connection, needs_reading, should_confirm, now)) return Gate::kWait;

  if (is_logged_in && implicit_user != nullptr && !(is_outdated && can_stay_anonymous)) {
    connection.set_user(implicit_user);
    connection.login_ticket = connection.attempt_ticket;
    if (!sync_.is_confirmed(connection.login_ticket)) sync_.request_reading();
  }
  if (connection.user != nullptr && !takes_grant(connection)) return Gate::kWait;
  connection.has_read_settings = connection.was_revoked = false;
  if (!is_logged_in && !command.has(redis::kNoAuth)) error = kAuthenticationRequired;
  if (refusal) {
    log_refusal(state_, connection, *refusal, false, now);
    error = acl::error_of(*refusal, false);
  } else if (is_logged_in && needs_current_settings(command) &&
             may_be_revoked(state_, user.name, now)) {
    error = connection.pipeline.refuse(kUnconfirmedUser, Retry::kByLibrary);
  }
  connection.is_unrestricted = is_logged_in && user.is_unrestricted && !is_outdated &&
                               connection.user != nullptr &&
                               (connection.grant == 0 || connection.grant == user.grant);
  return error.empty() ? Gate::kOpen : Gate::kRefused;
}

}  // namespace annulus::proxy
