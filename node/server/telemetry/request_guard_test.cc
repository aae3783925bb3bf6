#include "node/server/telemetry/request_guard.h"

#include <gtest/gtest.h>
#include <unistd.h>

namespace annulus::tools {
namespace {

class RequestGuardTest : public ::testing::Test {
 protected:
  static constexpr dataplane::auth::Secret kCurrent{std::byte{1}};
  static constexpr dataplane::auth::Secret kNext{std::byte{2}};

  RequestGuardTest() {
    cluster_.secret_file = ::testing::TempDir() + "proof-" + std::to_string(getpid());
    CHECK(create_secret_file(cluster_.secret_file, {kCurrent, kNext}).ok());
    guard_ = RequestGuard::open(cluster_).value();
  }
  ~RequestGuardTest() override { unlink(cluster_.secret_file.c_str()); }

  std::string query(const dataplane::auth::Secret& secret) {
    const std::string request = proven_request(secret, "/members", "verb=2", guard_.challenge());
    return request.substr(request.find('?') + 1);
  }

  ClusterConfig cluster_;
  RequestGuard guard_;
};

TEST_F(RequestGuardTest, EitherKeyAdmitsARequestOnce) {
  for (const auto& secret : {kCurrent, kNext}) {
    const std::string proven = query(secret);
    EXPECT_FALSE(RequestGuard::open(cluster_)->admit("/members", proven)) << "after a restart";
    EXPECT_TRUE(guard_.admit("/members", proven));
    EXPECT_FALSE(guard_.admit("/members", proven));
  }
}

TEST_F(RequestGuardTest, AnyOtherRequestIsRefused) {
  EXPECT_FALSE(guard_.admit("/members", "verb=2"));
  EXPECT_FALSE(guard_.admit("/members", query({std::byte{3}})));
  EXPECT_FALSE(guard_.admit("/other", query(kCurrent)));
  EXPECT_FALSE(guard_.admit("/members", query(kCurrent) + "&verb=1"));
  for (std::size_t at = 0; at < query(kCurrent).size(); ++at) {
    std::string altered = query(kCurrent);
    altered[at] ^= 1;
    EXPECT_FALSE(guard_.admit("/members", altered)) << altered;
    EXPECT_FALSE(guard_.admit("/members", query(kCurrent).substr(0, at)));
  }
}

TEST_F(RequestGuardTest, OnlyTheNewestChallengesAreKept) {
  const std::string oldest = query(kCurrent);
  for (std::size_t i = 0; i < RequestGuard::kChallengesMax; ++i) guard_.challenge();
  EXPECT_FALSE(guard_.admit("/members", oldest));
}

TEST_F(RequestGuardTest, WithoutASecretNoProofIsNeeded) {
  EXPECT_TRUE(RequestGuard::open({})->admit("/members", "verb=2"));
}

}  // namespace
}  // namespace annulus::tools
