#include "proxy/features/access/login_review.h"

#include "proxy/connections/logins.h"
#include "proxy/state/grants.h"

namespace annulus::proxy {

bool LoginReview::may_go_on(const Connection& connection, const User& user) const {
  constexpr std::string_view kMonitorName = "monitor";
  if (connection.is_monitor &&
      user.permissions.check(*find_command(kMonitorName), {&kMonitorName, 1})) {
    return false;
  }
  if (connection.waiter != 0 && !blocked_.is_permitted(connection, user)) return false;
  return subscribers_.has_only(connection, [&user](ChannelKind kind, std::string_view name) {
    return user.permissions.may_receive(name, kind == ChannelKind::kPattern);
  });
}

void LoginReview::review(Connection& connection) {
  const SharedState& shared = state_.shared;
  const User& old = *connection.user;
  const std::shared_ptr<const User> user = shared.cluster_settings->find_user(old.name);
  const bool is_gone = user == nullptr || user->id != old.id ||
                       (!shared.settings_readings.is_confirmed(connection.login_ticket) &&
                        user->login_grant != old.login_grant && narrows_login(old, *user));
  const bool is_narrowed =
      !is_gone && !user->is_unrestricted && user->encoded_permissions != old.encoded_permissions;
  if (is_gone || (is_narrowed && !may_go_on(connection, *user))) {
    return connections_.close_after_replies(connection, ProxyCounter::kCloseKilled);
  }
  // The queued commands are encoded, and cannot be checked again.
  if (is_narrowed && connection.transaction.count() != 0) {
    connection.transaction.fail(Transaction::Failure::kPermissionsChanged);
  }
  connection.set_user(user);
  if (connection.waiter != 0) connection.grant = grant_for(state_, connection);
}

void LoginReview::review_all(bool were_users_known) {
  const ClusterSettings& settings = *state_.shared.cluster_settings;
  // Until the users are known, clients log in with the proxy's own password.
  const bool were_wrongly_admitted =
      !were_users_known && !are_valid(settings, {kDefaultUser, state_.shared.password});
  for (Connection& connection : connections_.all()) {
    if (!connection.open() || connection.is_sentinel || connection.user == nullptr) continue;
    if (!were_wrongly_admitted) {
      review(connection);
      continue;
    }
    if (connection.transaction.count() != 0) {
      connection.transaction.fail(Transaction::Failure::kPermissionsChanged);
    }
    connection.set_user(nullptr);
  }
}

void LoginReview::on_new_settings(bool were_users_known) {
  for (LoginReview* each : reviews_) each->review_all(were_users_known);
}

}  // namespace annulus::proxy
