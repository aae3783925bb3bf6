// Versions of a service in an embedded cluster, as successive programs open its directory.
#include <gtest/gtest.h>

#include <chrono>
#include <thread>

#include "node/cluster.h"
#include "tests/support/versioned_counter.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::tools {
namespace {

class EmbeddedUpgrade : public testing::Test {
 protected:
  ClusterOptions options_for(const ServiceVersions& versions) const {
    ClusterOptions options;
    ServiceMaker counter = state_machine<support::VersionedCounter>("counter");
    counter.versions = versions;
    options.services = services_of({counter});
    options.durability = Durability::kDisk;
    options.directory = directory_.path();
    options.log_mb = 16;
    options.process.idle = "sleep";
    return options;
  }
  void start(const ClusterOptions& options) {
    cluster_.reset();
    auto made = Cluster::create(options);
    ASSERT_TRUE(made) << made.error().message;
    cluster_ = std::move(made).value();
    client_ = &cluster_->make_blocking_client();
    ASSERT_TRUE(cluster_->start().ok());
  }
  std::string count() {
    const std::byte command{};
    const auto reply = client_->call(1, 0, {&command, 1}, 60 * kSecond);
    return reply ? std::string(reply->text()) : reply.error().message;
  }
  void expect_replicas_to_stop() {
    for (int i = 0; i < 6'000 && cluster_->failed_nodes().size() < 2; ++i) {
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    EXPECT_EQ(cluster_->failed_nodes(), (std::vector<std::string>{"replica1", "replica2"}));
  }

  ScratchDirectory directory_;
  std::unique_ptr<Cluster> cluster_;
  statemachine::BlockingClient* client_ = nullptr;
};

TEST_F(EmbeddedUpgrade, TheOldProgramRunsUntilTheUpgradeAndStopsAfterIt) {
  start(options_for({}));
  EXPECT_EQ(count(), "1");
  start(options_for({.newest = 3}));
  EXPECT_EQ(count(), "2");
  start(options_for({}));
  EXPECT_EQ(count(), "3");
  start(options_for({.newest = 3}));
  ASSERT_TRUE(cluster_->upgrade(60 * kSecond).ok());
  EXPECT_EQ(count(), "6");
  start(options_for({}));
  expect_replicas_to_stop();
  start(options_for({.newest = 3}));
  EXPECT_EQ(count(), "9");
}

TEST_F(EmbeddedUpgrade, ANewClusterBeginsWithTheNewestVersion) {
  start(options_for({.oldest = 2, .newest = 3}));
  EXPECT_EQ(count(), "3");
}

TEST_F(EmbeddedUpgrade, AReplicaCanBeAddedAfterAnUpgrade) {
  ClusterOptions options = options_for({.newest = 3});
  options.replicas = 1;
  start(options);
  EXPECT_EQ(count(), "3");
  options.replicas = 2;
  start(options);
  EXPECT_EQ(count(), "6");
  const auto hashes = cluster_->state_hashes(60 * kSecond);
  ASSERT_TRUE(hashes) << hashes.error().message;
  EXPECT_EQ(hashes->at(0).recomputed, hashes->at(1).recomputed);
}

TEST_F(EmbeddedUpgrade, AnUnreplicatedServiceRunsTheNewestVersion) {
  ClusterOptions options = options_for({.oldest = 2, .newest = 3});
  options.mode = Mode::kClientServer;
  options.durability = Durability::kMemory;
  options.directory.clear();
  options.replicas = 1;
  start(options);
  EXPECT_EQ(count(), "3");
  EXPECT_TRUE(cluster_->upgrade().ok());
}

TEST_F(EmbeddedUpgrade, AProgramThatHasRetiredTheActiveVersionStops) {
  start(options_for({}));
  EXPECT_EQ(count(), "1");
  start(options_for({.oldest = 2, .newest = 2}));
  expect_replicas_to_stop();
}

TEST_F(EmbeddedUpgrade, AnEmptyRangeIsRefused) {
  EXPECT_FALSE(Cluster::create(options_for({.oldest = 3, .newest = 2})));
  EXPECT_FALSE(Cluster::create(options_for({.oldest = 0, .newest = 2})));
}

}  // namespace
}  // namespace annulus::tools
