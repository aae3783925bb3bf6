// Applies changed users to the connections of one thread that are logged in. It closes those whose
// user is gone, that may no longer do what they are waiting for, or whose login may have come too
// late. SettingsSync and AccessControl call it.
#pragma once

#include "proxy/cluster/settings_sync.h"
#include "proxy/features/blocking/blocked_commands.h"
#include "proxy/features/pubsub/subscribers.h"

namespace annulus::proxy {

class LoginReview final : public SettingsSync::Sink {
 public:
  LoginReview(ThreadState& state, PerThread<LoginReview>& reviews, ConnectionTable& connections,
              const BlockedCommands& blocked, const Subscribers& subscribers)
      : state_(state),
        reviews_(reviews),
        connections_(connections),
        blocked_(blocked),
        subscribers_(subscribers) {
    reviews.push_back(this);
  }

  /// Applies the present settings to a connection that is logged in.
  void review(Connection& connection);
  /// Reviews the connections of all threads.
  void on_new_settings(bool were_users_known) override;

 private:
  void review_all(bool were_users_known);
  bool may_go_on(const Connection& connection, const User& user) const;

  ThreadState& state_;
  const PerThread<LoginReview>& reviews_;
  ConnectionTable& connections_;
  const BlockedCommands& blocked_;
  const Subscribers& subscribers_;
};

}  // namespace annulus::proxy
