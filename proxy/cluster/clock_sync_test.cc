// When the proxy tells the cluster what time it is, by which keys expire.
#include <chrono>
#include <thread>

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

/// The key-value store, except that it refuses some ops.
class StoreWithoutOps final : public statemachine::Service {
 public:
  using KvOp = statemachine::kv::KvOp;
  explicit StoreWithoutOps(std::vector<KvOp> refused) : refused_(std::move(refused)) {}

  void execute(std::span<const statemachine::Command> commands,
               statemachine::Replies& replies) override {
    for (const statemachine::Command& command : commands) {
      if (std::ranges::count(refused_, static_cast<KvOp>(command.body[0])) != 0) {
        replies.done(statemachine::CommandStatus::kMalformed);
      } else {
        kv_.execute({&command, 1}, replies);
      }
    }
  }
  const char* name() const override { return kv_.name(); }
  void footprint(std::span<const std::byte> body, statemachine::Footprint& to) const override {
    kv_.footprint(body, to);
  }
  statemachine::SegmentStore& segments() override { return kv_.segments(); }
  Status on_segments_installed() override { return kv_.on_segments_installed(); }
  std::uint32_t key_classes() const override { return kv_.key_classes(); }
  void hashes(std::span<statemachine::ContentHash> to) const override { kv_.hashes(to); }
  void recompute_hashes(std::span<statemachine::ContentHash> to) const override {
    kv_.recompute_hashes(to);
  }

 private:
  const std::vector<KvOp> refused_;
  statemachine::kv::KvService kv_{{.service = 1, .limit_bytes = 64u << 20}};
};

class ProxyStartTest : public ProxyTest {
 protected:
  ~ProxyStartTest() override {
    ring_.acceptors.clear();
    replicas_.clear();
  }
  void expect_expiry_without(statemachine::kv::KvOp op) {
    for (std::uint32_t i = 0; i < kReplicas; ++i) {
      stores_.push_back(std::make_unique<StoreWithoutOps>(std::vector{op}));
      replicas_[i] = std::make_unique<Replica>(i, ring_, stores_.back().get());
    }
    start();
    Socket socket(proxy_->port());
    expect_answer(socket, encode({"SET", "k", "v", "PX", "20"}), "+OK\r\n");
    std::this_thread::sleep_for(std::chrono::milliseconds(40));
    turn(40 * kMillisecond);
    expect_answer(socket, encode({"GET", "k"}), "$-1\r\n");
  }

  std::vector<std::unique_ptr<StoreWithoutOps>> stores_;
};

TEST_F(ProxyStartTest, KeysExpireBeforeAnyStatusIsKnown) {
  expect_expiry_without(statemachine::kv::KvOp::kStatus);
}

TEST_F(ProxyTest, AnIdleProxyTellsNobodyTheTime) {
  start();
  Socket socket(proxy_->port());
  expect_answer(socket, encode({"GET", "k"}), "$-1\r\n");
  const std::uint64_t told = count(ProxyCounter::kTimesTold);
  EXPECT_EQ(told, 1u);
  for (int i = 0; i < 100; ++i) turn(100 * kMillisecond);
  EXPECT_EQ(count(ProxyCounter::kTimesTold), told);
  // Once a key expires, it does so before every write that comes late enough.
  expect_answer(socket, encode({"SET", "k", "v", "EX", "1000"}), "+OK\r\n");
  for (int i = 1; i < 5; ++i) {
    turn(10 * kMillisecond);
    expect_answer(socket, encode({"SET", "other", "v"}), "+OK\r\n");
    expect_answer(socket, encode({"SET", "other", "v"}), "+OK\r\n");
    EXPECT_EQ(count(ProxyCounter::kTimesTold), told + 1 + static_cast<std::uint64_t>(i));
  }
}

TEST_F(ProxyTest, ManyKeysWithATtlBringTheNextTickForward) {
  start();
  Socket socket(proxy_->port());
  const auto set_keys = [&](int count) {
    std::string commands;
    std::string answers;
    for (int i = 0; i < count; ++i) {
      commands += encode({"SET", "k", "v", "EX", "1000"});
      answers += "+OK\r\n";
    }
    expect_answer(socket, commands, answers);
  };
  set_keys(1);
  turn(10 * kMillisecond);
  set_keys(1);
  const std::uint64_t told = count(ProxyCounter::kTimesTold);
  turn(kMillisecond);
  set_keys(500);
  EXPECT_EQ(count(ProxyCounter::kTimesTold), told);
  set_keys(20);
  EXPECT_EQ(count(ProxyCounter::kTimesTold), told + 1);
}

/// Whichever session takes the command: others may still wait for what was sent to them.
TEST_F(ProxyTest, KeyIsGoneForWhoAsksAfterItsTimeThoughASessionTakesNothing) {
  options_.sessions = 2;
  options_.session_window = 4;
  start();
  Socket first(proxy_->port());
  Socket second(proxy_->port());
  expect_answer(first, encode({"SET", "k", "v", "PX", "20"}), "+OK\r\n");
  alive_ = false;
  for (int i = 0; i < 8; ++i) first.queue(encode({"DEL", "other"}));
  run_until(
      {&first}, [] { return false; }, 20, kMillisecond);
  std::this_thread::sleep_for(std::chrono::milliseconds(40));
  second.queue(encode({"GET", "k"}));
  run_until(
      {&second}, [] { return false; }, 20, kMillisecond);
  alive_ = true;
  EXPECT_TRUE(run_until({&first, &second}, [&] { return !second.received.empty(); }));
  EXPECT_EQ(second.received, "$-1\r\n");
}

}  // namespace
}  // namespace annulus::proxy
