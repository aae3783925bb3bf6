// A user of the Redis port. A User that connections refer to is never changed: ACL SETUSER makes a
// new one.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "services/redis/acl/permissions.h"

namespace annulus::proxy {

namespace acl = statemachine::kv::redis::acl;

constexpr std::string_view kDefaultUser = "default";

/// A number that the replicas can revoke; see proxy/state/grants.h. They never refuse 0.
using Grant = std::uint16_t;
/// The default user has these two until ACL SETUSER stores it.
constexpr Grant kOwnGrant = 1;
constexpr Grant kOwnLoginGrant = 2;

struct User {
  /// Returns a default user who may do everything. It needs `password`, unless that is empty.
  static User with_all_rights(std::string_view password);

  bool accepts(std::string_view password) const;
  /// Returns whether clients are this user without logging in, if it is the default user.
  bool is_open() const { return is_enabled && needs_no_password; }
  void set_permissions(acl::Permissions new_permissions);

  std::string name;
  std::uint64_t id = 0;  // It tells the user from a deleted one of the same name.
  Grant grant = 0;       // It is replaced when the user loses rights.
  /// It is also replaced when the user loses a way to log in. A connection uses it until the proxy
  /// has made sure that the login was checked against current settings.
  Grant login_grant = 0;
  bool is_enabled = false;
  bool needs_no_password = false;
  std::vector<std::string> password_hashes{};

  // set_permissions() sets these three.
  acl::Permissions permissions{};
  std::string encoded_permissions = permissions.encode();
  bool is_unrestricted = false;
};

/// Returns the SHA-256 digest in lower-case hexadecimal digits, which is how Redis stores it.
std::string hash_password(std::string_view password);
std::string to_hex(std::string_view bytes);

}  // namespace annulus::proxy
