#include "proxy/state/grants.h"

#include <algorithm>
#include <bitset>
#include <functional>

namespace annulus::proxy {
namespace {

using statemachine::SettingsPage;
using GrantSet = std::bitset<kGrantNumbers + 1>;

/// So many of the next numbers are valid, because a proxy uses a new number before the replicas
/// have heard of it. Only the others can be revoked.
constexpr std::uint64_t kUpcomingGrants = 4'096;
constexpr std::uint64_t kRevocableGrants = kGrantNumbers - kUpcomingGrants;

GrantSet grants_in(const ClusterSettings& settings) {
  GrantSet grants;
  grants.set(settings.common_grant);
  for (const auto& [name, user] : settings.users) grants.set(user->grant).set(user->login_grant);
  if (!settings.users.contains(kDefaultUser)) grants.set(kOwnGrant).set(kOwnLoginGrant);
  return grants;
}

/// The numbers go round, so that of an old user may be among the upcoming ones, or soon will be.
/// Such a number could not be revoked, or not for long, unless the count moves past it.
void skip_revoked_grants(const GrantSet& revoked, std::uint64_t& given) {
  const std::uint64_t end = given + kGrantNumbers;
  for (std::uint64_t count = given; count < std::min(given + 2 * kUpcomingGrants, end); ++count) {
    if (revoked.test(grant_number(count))) given = count + 1;
  }
}

/// One user's rules are compared so often at most. Beyond that they count as narrowed.
constexpr std::int64_t kRuleComparisonsMax = 2'000'000;

/// Each search begins where the last one has ended, so it is quick if the order has not changed.
/// Returns false if `comparisons_left` is used up.
template <typename Items, typename Equal = std::equal_to<>>
bool includes_all(const Items& all, const Items& some, std::int64_t& comparisons_left,
                  Equal equal = {}) {
  std::size_t at = 0;
  return std::ranges::all_of(some, [&](const auto& wanted) {
    for (std::size_t left = all.size(); left != 0 && --comparisons_left >= 0; --left) {
      if (equal(all[at], wanted)) return true;
      at = (at + 1) % all.size();
    }
    return false;
  });
}

bool keeps_rights(const acl::Selector& before, const acl::Selector& after,
                  std::int64_t& comparisons_left) {
  using Rule = acl::Selector::CommandRule;
  using Pattern = acl::Selector::KeyPattern;
  const auto is_same = [](const Rule& one, const Rule& other) {
    return one.allows == other.allows && one.name == other.name;
  };
  const auto covers = [](const Pattern& now, const Pattern& old) {
    return (now.pattern == old.pattern || now.pattern == "*") && (old.rights & ~now.rights) == 0;
  };
  // The last rule that names a command decides, so the order of the old rules matters.
  const auto [old_rest, new_rest] = std::ranges::mismatch(before.commands, after.commands, is_same);
  comparisons_left -= std::ssize(after.commands);
  return (after.allows_other_commands || !before.allows_other_commands) &&
         std::none_of(old_rest, before.commands.end(), std::mem_fn(&Rule::allows)) &&
         std::all_of(new_rest, after.commands.end(), std::mem_fn(&Rule::allows)) &&
         includes_all(after.keys, before.keys, comparisons_left, covers) &&
         includes_all(after.channels, before.channels, comparisons_left,
                      [](const auto& now, const auto& old) { return now == old || now == "*"; });
}

/// It may return false although the rules allow the same, which only revokes a grant needlessly.
bool keeps_rights(const User& before, const User& after) {
  std::int64_t comparisons_left = kRuleComparisonsMax;
  const auto covers = [&](const acl::Selector& now, const acl::Selector& old) {
    return keeps_rights(old, now, comparisons_left);
  };
  return after.is_unrestricted || after.encoded_permissions == before.encoded_permissions ||
         includes_all(after.permissions.selectors, before.permissions.selectors, comparisons_left,
                      covers);
}

}  // namespace

bool narrows_login(const User& before, const User& after) {
  if (!before.is_enabled || after.is_open()) return false;
  std::int64_t comparisons_left = kRuleComparisonsMax;
  return !after.is_enabled || before.needs_no_password ||
         !includes_all(after.password_hashes, before.password_hashes, comparisons_left);
}

bool renew_grants(const ClusterSettings& before, ClusterSettings& after) {
  const GrantSet used = grants_in(before);
  const auto take_grant = [&] {
    // Settings with more users than numbers are too long to be stored.
    const std::uint64_t end = before.grants_given + kGrantNumbers;
    while (after.grants_given < end && used.test(grant_number(after.grants_given)))
      ++after.grants_given;
    return grant_number(after.grants_given++);
  };
  bool has_narrowed = false;
  for (auto& [name, stored] : after.users) {
    const std::shared_ptr<const User> old = before.find_stored_user(name);
    if (old == stored) continue;
    const bool is_new = old == nullptr || old->id != stored->id;
    const bool is_narrowed = !is_new && !keeps_rights(*old, *stored);
    // Each proxy may have had its own password for the default user.
    const bool keeps_logins =
        !is_new && !is_narrowed && old != before.own_default_user && !narrows_login(*old, *stored);
    User user = *stored;
    user.grant = is_new || is_narrowed ? take_grant() : old->grant;
    user.login_grant = keeps_logins ? old->login_grant : take_grant();
    stored = std::make_shared<const User>(std::move(user));
    has_narrowed |= is_narrowed;
  }
  // Revoking a grant for the events keeps needs_enforcing() true once they are off.
  if ((used & ~grants_in(after)).any() || after.events != before.events) {
    after.common_grant = take_grant();
    skip_revoked_grants(used & ~grants_in(after), after.grants_given);
  }
  return has_narrowed;
}

bool has_grant(const ClusterSettings& settings, Grant grant) {
  return grants_in(settings).test(grant);
}

bool needs_enforcing(const ClusterSettings& settings) {
  return settings.events != 0 || grants_in(settings).count() < settings.grants_given;
}

std::vector<SettingsPage> pages_of(const ClusterSettings& settings, std::uint8_t service) {
  const std::uint64_t given = settings.grants_given;
  std::vector<SettingsPage> pages(
      std::min<std::uint64_t>(given, kGrantNumbers) / SettingsPage::kGrants + 1);
  for (std::size_t i = 0; i < pages.size(); ++i) {
    pages[i] = {.number = static_cast<std::uint8_t>(i),
                .service = service,
                .outputs = settings.effective_events(),
                .version = settings.version + 1};
  }
  const GrantSet valid = grants_in(settings);
  for (std::uint64_t count = given - std::min(given, kRevocableGrants); count < given; ++count) {
    const Grant grant = grant_number(count);
    if (valid.test(grant)) continue;
    pages[grant / SettingsPage::kGrants].revoked[grant % SettingsPage::kGrants / 8] |= 1U
                                                                                       << grant % 8;
  }
  return pages;
}

}  // namespace annulus::proxy
