#include "recovery/loader/replay_guard.h"

#include <gtest/gtest.h>

#include <cstring>
#include <string>

#include "statemachine/batch/timer_flags.h"

namespace annulus::recovery {
namespace {

class ReplayGuardTest : public testing::Test {
 protected:
  using Instance = consensus::Instance;
  static constexpr std::uint8_t kOwn = 2;
  static constexpr std::uint8_t kBuiltIn = 1;
  static constexpr Instance kOrderEnd{10};

  template <typename Wire>
  static std::string wire_text(const Wire& wire) {
    return {reinterpret_cast<const char*>(&wire), sizeof wire};
  }
  static std::string atomic_for(std::uint8_t service) {
    using namespace statemachine;
    return wire_text(AtomicHead{static_cast<std::uint8_t>(SystemCommand::kAtomic), {}, 2U}) +
           wire_text(AtomicPart{kBuiltIn, {}, 3U}) + std::string(8, '\0') +
           wire_text(AtomicPart{service, {}, 0U});
  }
  void start(bool is_strict) {
    guard_.emplace(ReplayGuard::Options{.services = {kOwn},
                                        .is_strict = is_strict,
                                        .on_passed = [this](Instance below) { passed_ = below; },
                                        .on_stuck = [this] { ++reports_; }});
  }
  bool admits(std::uint64_t instance, std::uint8_t service, std::uint8_t flags = 0,
              const std::string& body = "", bool is_packed = false) {
    using namespace statemachine;
    const auto body_bytes = static_cast<std::uint32_t>(body.size());
    const std::string batch =
        wire_text(BatchHeader{.version = kBatchVersion, .count = std::uint16_t{1}}) +
        wire_text(CommandHeader{.bytes = body_bytes, .service = service, .flags = flags}) + body;
    dataplane::Slice bytes = pool_.allocate();
    std::memcpy(bytes.mutable_data(), batch.data(), batch.size());
    auto size = static_cast<std::uint32_t>(batch.size());
    if (is_packed) size = BatchPacker(0).pack({bytes.mutable_data(), size});
    EXPECT_EQ(size < batch.size(), is_packed);
    bytes.truncate(size);
    consensus::Delivery delivery{
        .instance = Instance{instance}, .value = {.bytes = size}, .bytes = bytes};
    return guard_->admits(delivery, Instance{8});
  }

  dataplane::BufferPool pool_{4, 8'192};
  std::optional<ReplayGuard> guard_;
  std::optional<Instance> passed_;
  int reports_ = 0;
};

TEST_F(ReplayGuardTest, WhatRunsNoCodeOfTheServicePasses) {
  start(true);
  guard_->on_order_end(kOrderEnd);
  EXPECT_TRUE(admits(1, kBuiltIn));
  EXPECT_TRUE(admits(2, kOwn, statemachine::kReadOnly));
  EXPECT_TRUE(admits(3, kOwn, statemachine::kPlainTick));
  EXPECT_TRUE(admits(4, statemachine::kSystemService, 0, atomic_for(kBuiltIn)));
  EXPECT_FALSE(passed_);
  EXPECT_TRUE(admits(10, kOwn));
  EXPECT_EQ(passed_, kOrderEnd);
  EXPECT_FALSE(guard_->is_active());
}

TEST_F(ReplayGuardTest, OldWritesAreFoundInEveryForm) {
  start(true);
  guard_->on_order_end(kOrderEnd);
  EXPECT_FALSE(admits(1, statemachine::kSystemService, 0, atomic_for(kOwn)));
  EXPECT_EQ(guard_->needed_root(), Instance{7});
  guard_->drop_withheld();
  EXPECT_FALSE(admits(9, kOwn, 0, std::string(4'096, 'x'), true));
  EXPECT_EQ(guard_->needed_root(), Instance{9});
}

TEST_F(ReplayGuardTest, AnotherBuildWaitsForEverAndSaysSoOnce) {
  start(true);
  guard_->on_order_end(kOrderEnd);
  ASSERT_FALSE(admits(1, kOwn));
  for (Nanos now = 0; now < 60 * kSecond; now += kSecond) {
    EXPECT_FALSE(guard_->poll(false, false, now));
  }
  EXPECT_TRUE(guard_->is_stuck());
  EXPECT_EQ(reports_, 1);
  EXPECT_FALSE(passed_);
}

TEST_F(ReplayGuardTest, AValueIsOldUntilTheEndOfTheOrderIsKnown) {
  start(true);
  ASSERT_FALSE(admits(10, kOwn));
  EXPECT_FALSE(guard_->poll(false, true, 0));
  guard_->on_order_end(kOrderEnd);
  EXPECT_TRUE(guard_->poll(false, true, 0));
  EXPECT_EQ(reports_, 0);
}

TEST_F(ReplayGuardTest, ANewReplicaReplaysOnlyIfNoPeerHelps) {
  start(false);
  guard_->on_order_end(kOrderEnd);
  ASSERT_FALSE(admits(1, kOwn));
  EXPECT_FALSE(guard_->poll(false, false, 0));
  EXPECT_FALSE(guard_->poll(true, false, ReplayGuard::kPeerPatience));
  EXPECT_TRUE(guard_->poll(false, false, 2 * ReplayGuard::kPeerPatience));
  EXPECT_EQ(passed_, consensus::kFirstInstance);
}

}  // namespace
}  // namespace annulus::recovery
