#include "proxy/access/access_control.h"

#include <utility>

#include "proxy/access/logins.h"
#include "proxy/commands/command_errors.h"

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

}  // namespace

Gate AccessControl::admit(Connection& connection, const CommandInfo& command,
                          redis::Arguments arguments, Nanos now, std::string& error) {
  const ClusterSettings& settings = *state_.shared.cluster_settings;
  const bool needs_users = needs_known_users(connection, command);
  if (!settings.is_known && needs_users) return submitter_.wait_or_refuse(connection);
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
  const bool wants_reading = refusal || (credentials && !are_valid(settings, *credentials)) ||
                             (command.id == CommandId::kAcl && command.has(redis::kAdmin)) ||
                             (is_outdated && settings.is_known);
  const bool has_just_read = std::exchange(connection.has_read_settings, false);
  if (wants_reading && !has_just_read && sync_.read_for(connection, now)) return Gate::kWait;

  if (is_logged_in && implicit_user != nullptr && !(is_outdated && can_stay_anonymous)) {
    connection.set_user(implicit_user);
  }
  if (!is_logged_in && !command.has(redis::kNoAuth)) error = kAuthenticationRequired;
  if (refusal) {
    log_refusal(state_, connection, *refusal, false, now);
    error = acl::error_of(*refusal, false);
  }
  connection.is_unrestricted = is_logged_in && user.is_unrestricted && !is_outdated;
  return error.empty() ? Gate::kOpen : Gate::kRefused;
}

}  // namespace annulus::proxy
