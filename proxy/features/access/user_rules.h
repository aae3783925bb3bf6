// The rules of ACL SETUSER, such as "on", ">password", "~cache:*" and "+@read", in both directions.
#pragma once

#include <string>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/users/user.h"

namespace annulus::proxy {

/// Returns the error for the client, or nothing. After an error `user` is to be discarded.
std::string apply_rules(User& user, redis::Arguments rules);
/// Returns the user's line in ACL LIST.
std::string describe_user(const User& user);

}  // namespace annulus::proxy
