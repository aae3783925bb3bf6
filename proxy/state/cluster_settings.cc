#include "proxy/state/cluster_settings.h"

#include <charconv>
#include <utility>

namespace annulus::proxy {
namespace {

namespace kv = statemachine::kv;
using acl::take_field;

/// Leaves `number` as it is if the field is missing.
template <typename Number>
void take_number(std::string_view& fields, char separator, Number& number) {
  const std::string_view digits = take_field(fields, separator);
  std::from_chars(digits.data(), digits.data() + digits.size(), number);
}

User decode_user(std::string_view fields) {
  User user{.name = std::string(take_field(fields, '\t'))};
  std::string_view numbers = take_field(fields, '\t');
  take_number(numbers, ' ', user.id);
  take_number(numbers, ' ', user.grant);
  take_number(numbers, ' ', user.login_grant);
  user.is_enabled = take_field(fields, '\t') == "on";
  std::string_view passwords = take_field(fields, '\t');
  user.needs_no_password = passwords == "nopass";
  while (!user.needs_no_password && !passwords.empty()) {
    user.password_hashes.emplace_back(take_field(passwords, ' '));
  }
  user.set_permissions(acl::Permissions::decode(fields));
  return user;
}

}  // namespace

std::optional<kv::EvictionPolicy> parse_policy(std::string_view name) {
  for (std::size_t i = 0; i < kv::kEvictionPolicyNames.size(); ++i) {
    const auto policy = static_cast<kv::EvictionPolicy>(i);
    if (kv::redis::equals_ignoring_case(name, name_of(policy))) return policy;
  }
  return std::nullopt;
}

void ClusterSettings::set_policy(kv::EvictionPolicy policy) {
  eviction = eviction.changed_to(policy, (events & kv::redis::kEvictedEvents) != 0);
}

kv::redis::EventMask ClusterSettings::effective_events() const {
  const kv::redis::EventMask impossible = eviction.evicts() ? 0 : kv::redis::kEvictedEvents;
  return kv::redis::effective_events(events & ~impossible);
}

void ClusterSettings::decode(std::string_view text) {
  events = 0;
  users.clear();
  eviction = {};
  configured_policy = {};
  grants_given = common_grant = kFirstCommonGrant;
  while (!text.empty()) {
    std::string_view fields = take_field(text, '\n');
    const std::string_view kind = take_field(fields, '\t');
    if (kind == "events") events = statemachine::kv::redis::parse_events(fields).value_or(0);
    if (kind == "evict") {
      take_number(fields, '\t', eviction.bits);
      configured_policy = parse_policy(fields).value_or(kv::EvictionPolicy::kNone);
    }
    if (kind == "grants") {
      take_number(fields, '\t', grants_given);
      take_number(fields, '\t', common_grant);
    }
    if (kind != "user") continue;
    const auto user = std::make_shared<User>(decode_user(fields));
    // The texts that release 0.7 has stored have no grants. All proxies give the users of such a
    // text the same ones.
    if (user->grant == 0) user->grant = grant_number(grants_given++);
    if (user->login_grant == 0) user->login_grant = grant_number(grants_given++);
    users[user->name] = user;
  }
}

std::string ClusterSettings::encode() const {
  std::string text;
  if (events != 0) text = "events\t" + statemachine::kv::redis::describe_events(events) + "\n";
  if (eviction.bits != 0) {
    text.append("evict\t").append(std::to_string(eviction.bits)).append("\t");
    text.append(name_of(configured_policy)).append("\n");
  }
  if (grants_given != kFirstCommonGrant) {
    text += "grants\t" + std::to_string(grants_given) + "\t" + std::to_string(common_grant) + "\n";
  }
  for (const auto& [name, user] : users) {
    text.append("user\t").append(name).append("\t").append(std::to_string(user->id));
    text += " " + std::to_string(user->grant) + " " + std::to_string(user->login_grant);
    text.append(user->is_enabled ? "\ton\t" : "\toff\t");
    if (user->needs_no_password) text += "nopass";
    for (const std::string& hash : user->password_hashes) text.append(hash).append(" ");
    text.append("\t").append(user->encoded_permissions).append("\n");
  }
  return text;
}

std::shared_ptr<const User> ClusterSettings::find_user(std::string_view name) const {
  return overrides_default_user && name == kDefaultUser ? own_default_user : find_stored_user(name);
}

std::shared_ptr<const User> ClusterSettings::find_stored_user(std::string_view name) const {
  const auto found = users.find(name);
  if (found != users.end()) return found->second;
  return name == kDefaultUser ? own_default_user : nullptr;
}

}  // namespace annulus::proxy
