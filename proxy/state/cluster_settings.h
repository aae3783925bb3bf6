// The settings that all proxies of a cluster share, as one proxy last read them: the users,
// notify-keyspace-events and maxmemory-policy. They are stored as lines with tabs between fields:
//
//   events  <letters>
//   evict   <bits of the rule>  <configured policy>
//   grants  <how many were given>  <the common one>
//   user    <name>  <id> <grant> <login grant>  on|off  nopass|<hashes>  <encoded permissions>
//
// None of the fields can contain a line end, and only the last can contain tabs. Spaces separate
// the hashes, and a user's three numbers.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "proxy/protocol/users/user.h"
#include "services/kv/eviction/eviction_rule.h"
#include "services/redis/notifications/events.h"

namespace annulus::proxy {

std::optional<statemachine::kv::EvictionPolicy> parse_policy(std::string_view name);

constexpr std::uint32_t kGrantNumbers = 65'535;
/// Returns the number that follows when `given` numbers have been given out.
constexpr Grant grant_number(std::uint64_t given) {
  return static_cast<Grant>(1 + given % kGrantNumbers);
}
constexpr Grant kFirstCommonGrant = 3;

struct ClusterSettings {
  using Users = std::map<std::string, std::shared_ptr<const User>, std::less<>>;

  /// Replaces all that is stored. It ignores lines that it does not understand.
  void decode(std::string_view text);
  std::string encode() const;
  /// The rule depends on `events`, so call it after those have changed too.
  void set_policy(statemachine::kv::EvictionPolicy policy);

  /// Returns the events that writes publish.
  statemachine::kv::redis::EventMask effective_events() const;

  /// Returns null if there is no such user.
  std::shared_ptr<const User> find_user(std::string_view name) const;
  /// It differs from find_user() only with `overrides_default_user`.
  std::shared_ptr<const User> find_stored_user(std::string_view name) const;

  /// This is the default user until ACL SETUSER has stored one. It has this proxy's password.
  std::shared_ptr<const User> own_default_user;
  bool overrides_default_user = false;  // Clients get `own_default_user` in any case.

  bool is_known = false;  // The cluster has answered. Until then, there are no stored settings.
  std::uint64_t version = 0;
  statemachine::kv::redis::EventMask events = 0;
  Users users{};
  /// Reads on behalf of many users have this grant. It is replaced whenever any other is revoked.
  Grant common_grant = kFirstCommonGrant;
  std::uint64_t grants_given = kFirstCommonGrant;
  statemachine::kv::EvictionRule eviction{};
  /// The policy in the proxies' files. It tells an edited file from one that CONFIG SET overrides.
  statemachine::kv::EvictionPolicy configured_policy{};
};

}  // namespace annulus::proxy
