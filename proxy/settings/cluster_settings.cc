#include "proxy/settings/cluster_settings.h"

#include <charconv>
#include <utility>

namespace annulus::proxy {
namespace {

namespace kv = statemachine::kv;
using acl::take_field;

User decode_user(std::string_view fields) {
  User user{.name = std::string(take_field(fields, '\t'))};
  const std::string_view id = take_field(fields, '\t');
  std::from_chars(id.data(), id.data() + id.size(), user.id);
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

void ClusterSettings::decode(std::string_view text) {
  events = 0;
  users.clear();
  eviction = {};
  configured_policy = {};
  while (!text.empty()) {
    std::string_view fields = take_field(text, '\n');
    const std::string_view kind = take_field(fields, '\t');
    if (kind == "events") events = statemachine::kv::redis::parse_events(fields).value_or(0);
    if (kind == "evict") {
      const std::string_view bits = take_field(fields, '\t');
      std::from_chars(bits.data(), bits.data() + bits.size(), eviction.bits);
      configured_policy = parse_policy(fields).value_or(kv::EvictionPolicy::kNone);
    }
    if (kind != "user") continue;
    const auto user = std::make_shared<const User>(decode_user(fields));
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
  for (const auto& [name, user] : users) {
    text.append("user\t").append(name).append("\t").append(std::to_string(user->id));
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
