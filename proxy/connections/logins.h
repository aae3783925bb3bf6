// Decides which user a connection is, and logs what is refused to it.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "proxy/connections/connection_table.h"
#include "proxy/state/cluster_settings.h"
#include "proxy/state/thread_state.h"

namespace annulus::proxy {

constexpr std::string_view kWrongPassword =
    "WRONGPASS invalid username-password pair or user is disabled.";

/// A connection that is_anonymous() may have this much input that is not executed yet.
constexpr std::size_t kAnonymousInputBytesMax = 8'192;
constexpr std::string_view kLongAnonymousCommand =
    "NOAUTH a command may have at most 8192 bytes before the login and on the Sentinel port; send "
    "AUTH first";

/// Returns whether the connection has to log in before it can use any data, or can never use any.
inline bool is_anonymous(const ThreadState& state, const Connection& connection) {
  return connection.is_sentinel ||
         (connection.user == nullptr &&
          !state.shared.cluster_settings->find_user(kDefaultUser)->is_open());
}

/// Returns whether the proxy must not answer for this user by itself, because it has not been able
/// to read the users for some seconds. The default user of its own password file is always valid.
inline bool may_be_revoked(const ThreadState& state, std::string_view user, Nanos now) {
  constexpr Nanos kUnconfirmedMax = 5 * kSecond;
  const SharedState& shared = state.shared;
  return now - shared.settings_confirmed_at.load(std::memory_order_relaxed) > kUnconfirmedMax &&
         !state.options.trusts_stale_users &&
         shared.cluster_settings->find_user(user) != shared.cluster_settings->own_default_user;
}
constexpr std::string_view kUnconfirmedUser =
    "not executed: the proxy cannot read the users from the cluster, so this one may have been "
    "deleted; connect to another proxy, and see `annulus cluster status`";

struct Credentials {
  std::string_view user;
  std::string_view password;
};

/// Returns those of an AUTH or a HELLO, and nothing for any other command.
std::optional<Credentials> credentials_in(const CommandInfo& command, redis::Arguments arguments);
bool are_valid(const ClusterSettings& settings, const Credentials& credentials);
/// Returns the error for the client, or nothing. After an error the connection is as it was.
std::string log_in(ThreadState& state, Connection& connection, const Credentials& credentials,
                   Nanos now);
void log_refusal(ThreadState& state, const Connection& connection, const acl::Refusal& refusal,
                 bool is_in_script, Nanos now);

/// Returns the grant for the commands of a connection that is logged in.
Grant grant_for(const ThreadState& thread, const Connection& connection);

/// Warns if the default user does not take the proxy's own password, which its operator may expect.
void warn_of_unused_password(const ClusterSettings& settings, const std::string& password);
/// Gives all threads the new password of the proxy's file. Open connections stay logged in.
void change_own_password(ConnectionTable& connections, const std::string& password, Nanos now);

}  // namespace annulus::proxy
