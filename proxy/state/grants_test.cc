#include "proxy/state/grants.h"

#include <gtest/gtest.h>

#include "proxy/features/access/user_rules.h"

namespace annulus::proxy {
namespace {

class GrantsTest : public testing::Test {
 protected:
  /// Stores the edited settings as a text, and has the replicas enforce the stored text.
  template <typename Edit>
  void change(const Edit& edit) {
    ClusterSettings edited = settings_;
    edit(edited);
    renew_grants(settings_, edited);
    settings_.decode(edited.encode());
    ++settings_.version;
    if (!needs_enforcing(settings_)) return;
    for (const statemachine::SettingsPage& page : pages_of(settings_, 1)) replicas_.take(page);
  }
  User set_user(const std::string& name, const std::vector<std::string_view>& rules) {
    change([&](ClusterSettings& edited) {
      const auto old = edited.find_stored_user(name);
      User user = old != nullptr ? *old : User{.name = name, .id = edited.version + 1};
      EXPECT_EQ(apply_rules(user, rules), "");
      edited.users[name] = std::make_shared<const User>(user);
    });
    return *settings_.find_user(name);
  }
  User new_user(const std::string& name) {
    return set_user(name, {"reset", "on", ">a", ">b", "~k:*", "&c", "+@read", "-keys", "+set"});
  }

  ClusterSettings settings_{.own_default_user = std::make_shared<User>(User::with_all_rights(""))};
  statemachine::EnforcedSettings replicas_;
};

TEST_F(GrantsTest, WhatOnlyAddsRevokesNothing) {
  new_user("ada");
  for (const char* rule :
       {">c", "~other", "%R~more", "&d", "+del", "(~x +get)", "allkeys", "nopass"}) {
    set_user("ada", {rule});
    EXPECT_FALSE(replicas_.is_in_use()) << rule;
  }
}

TEST_F(GrantsTest, WhatTakesRightsRevokesTheGrantsOfThatUserAlone) {
  const User other = new_user("bob");
  for (const char* rule :
       {"-set", "-get", "-@string", "resetkeys", "resetchannels", "nocommands"}) {
    const User before = new_user("ada");
    const Grant common = settings_.common_grant;
    const User after = set_user("ada", {rule});
    for (const Grant old : {before.grant, before.login_grant, common}) {
      EXPECT_TRUE(replicas_.is_revoked(old)) << rule;
    }
    for (const Grant valid : {after.grant, after.login_grant, other.grant, other.login_grant,
                              settings_.common_grant, kOwnGrant}) {
      EXPECT_FALSE(replicas_.is_revoked(valid)) << rule;
    }
  }
}

TEST_F(GrantsTest, WhatTakesALoginLeavesTheOpenConnections) {
  for (const char* rule : {"<a", "resetpass", "off"}) {
    const User before = new_user("ada");
    set_user("ada", {rule});
    EXPECT_TRUE(replicas_.is_revoked(before.login_grant)) << rule;
    EXPECT_FALSE(replicas_.is_revoked(before.grant)) << rule;
  }
  set_user("default", {">first"});
  EXPECT_TRUE(replicas_.is_revoked(kOwnLoginGrant));
  EXPECT_FALSE(replicas_.is_revoked(kOwnGrant));
}

TEST_F(GrantsTest, AFirstPasswordRevokesTheLoginsWithoutOne) {
  const User before = set_user("ada", {"on", "nopass"});
  set_user("ada", {">first"});
  EXPECT_TRUE(replicas_.is_revoked(before.login_grant));
}

TEST_F(GrantsTest, APatternThatLosesARightRevokesTheGrant) {
  const User before = new_user("ada");
  set_user("ada", {"resetkeys", "%R~k:*"});
  EXPECT_TRUE(replicas_.is_revoked(before.grant));
}

TEST_F(GrantsTest, TheUsersOfATextWithoutGrantsCanBeRevoked) {
  settings_.decode("user\tada\t7\ton\tnopass\t+@all ~*\nuser\tbob\t8\ton\tnopass\t+@all ~*\n");
  const User ada = *settings_.find_user("ada");
  const User bob = *settings_.find_user("bob");
  change([](ClusterSettings& edited) { edited.users.erase("ada"); });
  EXPECT_TRUE(replicas_.is_revoked(ada.grant));
  EXPECT_FALSE(replicas_.is_revoked(bob.grant));
  EXPECT_EQ(settings_.find_user("bob")->grant, bob.grant);
  EXPECT_EQ(settings_.find_user("bob")->id, 8U);
}

TEST_F(GrantsTest, TheReplicasHearThatEventsAreOff) {
  namespace redis = statemachine::kv::redis;
  change([](ClusterSettings& edited) {
    edited.events = redis::kKeyspaceChannels | redis::kSetEvents;
  });
  EXPECT_EQ(replicas_.outputs(), settings_.events);
  change([](ClusterSettings& edited) { edited.events = 0; });
  EXPECT_EQ(replicas_.outputs(), 0U);
}

TEST_F(GrantsTest, NumbersThatComeAgainAreValidBeforeTheyAreAnnounced) {
  const User lasting = new_user("bob");
  for (int step = 0; step < 200; ++step) {
    change([](ClusterSettings& edited) { edited.grants_given += 997; });
    const statemachine::EnforcedSettings earlier = replicas_;
    const User user = new_user("ada");
    EXPECT_FALSE(earlier.is_revoked(user.grant));
    change([](ClusterSettings& edited) { edited.users.erase("ada"); });
    EXPECT_TRUE(replicas_.is_revoked(user.grant));
    EXPECT_FALSE(replicas_.is_revoked(lasting.grant));
  }
}

TEST_F(GrantsTest, AnOldUserIsRevokedHoweverManyNumbersWereGivenSince) {
  for (const std::uint64_t later : {33'000, 58'000, 61'400, 63'000, 65'530, 100'000}) {
    const User old = new_user("bob");
    change([later](ClusterSettings& edited) { edited.grants_given += later; });
    change([](ClusterSettings& edited) { edited.users.erase("bob"); });
    EXPECT_TRUE(replicas_.is_revoked(old.grant)) << later;
    change([](ClusterSettings& edited) { edited.grants_given += 4'000; });
    EXPECT_TRUE(replicas_.is_revoked(old.grant)) << later;
    EXPECT_TRUE(replicas_.is_revoked(old.login_grant)) << later;
  }
}

}  // namespace
}  // namespace annulus::proxy
