// Checks a command against the user of its connection, before anything else is done with it. Most
// commands skip this: see Connection::is_unrestricted.
//
// Before it refuses a command or a login, it has the users read again. So what one proxy has
// granted holds on all of them at once. What has been taken away, the replicas refuse by the grant
// that it gives the connection.
#pragma once

#include "proxy/cluster/settings_sync.h"
#include "proxy/cluster/submitter.h"
#include "proxy/features/access/login_review.h"

namespace annulus::proxy {

class AccessControl {
 public:
  AccessControl(ThreadState& state, Submitter& submitter, SettingsSync& sync, LoginReview& logins)
      : state_(state), submitter_(submitter), sync_(sync), logins_(logins) {}

  /// The number of arguments fits the command's arity. With kRefused and an `error`, the caller
  /// has to answer the command.
  Gate admit(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
             Nanos now, std::string& error);

 private:
  bool waits_for_reading(Connection& connection, bool is_needed, bool is_precaution, Nanos now);
  bool takes_grant(Connection& connection);

  ThreadState& state_;
  Submitter& submitter_;
  SettingsSync& sync_;
  LoginReview& logins_;
};

}  // namespace annulus::proxy
