// After a clean stop, a program whose service was edited starts with the acknowledged state.
#include <gtest/gtest.h>

#include "node/cluster.h"
#include "statemachine/entity_service.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::tools {
namespace {

template <int kAmount>
struct DepositEntities final : statemachine::EntityService {
  Target target(std::string_view command) const override { return Target::write(command); }
  Reply execute(Context& account, std::string_view /*command*/) const override {
    auto balance = account.map<int, int>("balance");
    const int sum = balance.find(0).value_or(0) + kAmount;
    balance.put(0, sum);
    return std::to_string(sum);
  }
};

template <int kAmount>
class DepositMachine final : public statemachine::StateMachine {
 public:
  Reply execute(std::string_view /*command*/) override {
    return std::to_string(balance_ += kAmount);
  }
  void save(statemachine::StateWriter& out) const override { out.put(balance_); }
  void load(statemachine::StateReader& in) override { in.get(balance_); }

 private:
  std::int64_t balance_ = 0;
};

class CleanStop : public testing::Test {
 protected:
  /// Starts the cluster, makes two deposits, and stops it at once. Returns the last reply.
  std::string run_with(const ServiceMaker& service) {
    ClusterOptions options;
    options.services = services_of({service}, 64U << 20U);
    options.durability = Durability::kDisk;
    options.directory = directory_.path();
    options.log_mb = 16;
    options.process.idle = "sleep";
    auto made = Cluster::create(options);
    if (!made) return made.error().message;
    Cluster& cluster = **made;
    statemachine::BlockingClient& client = cluster.make_blocking_client();
    EXPECT_TRUE(cluster.start().ok());
    const std::byte account{'a'};
    EXPECT_TRUE(client.call(1, 0, {&account, 1}, 60 * kSecond));
    const auto hashes = cluster.state_hashes(60 * kSecond);
    EXPECT_TRUE(hashes && hashes->front().recomputed == hashes->back().recomputed);
    const auto reply = client.call(1, 0, {&account, 1}, 60 * kSecond);
    return reply ? std::string(reply->text()) : reply.error().message;
  }

  ScratchDirectory directory_;
};

TEST_F(CleanStop, EditedEntityServiceKeepsItsHistory) {
  EXPECT_EQ(run_with(entity_service<DepositEntities<100>>("bank")), "200");
  EXPECT_EQ(run_with(entity_service<DepositEntities<1>>("bank")), "202");
  EXPECT_EQ(run_with(entity_service<DepositEntities<100>>("bank")), "402");
}

TEST_F(CleanStop, EditedStateMachineKeepsItsHistory) {
  EXPECT_EQ(run_with(state_machine<DepositMachine<100>>("bank")), "200");
  EXPECT_EQ(run_with(state_machine<DepositMachine<1>>("bank")), "202");
  EXPECT_EQ(run_with(state_machine<DepositMachine<100>>("bank")), "402");
}

}  // namespace
}  // namespace annulus::tools
