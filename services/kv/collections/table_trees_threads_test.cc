// Workers free the garbage of their own classes at the same time, and share only its total. This
// test is apart from the other tests of garbage, because it also runs under ThreadSanitizer.
#include <string>
#include <thread>
#include <vector>

#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

class GarbageOnThreadsTest : public EachSetupFixture {
 protected:
  GarbageOnThreadsTest() {
    first_.push_upgrade(
        consensus::Versions::at_level(first_level_with(&consensus::Rules::has_redis_commands)),
        ++instance_);
    for (dataplane::Stage* worker : first_.engine().other_workers()) {
      threads_.emplace_back([worker](const std::stop_token& token) {
        while (!token.stop_requested()) {
          if (worker->poll(0, 4).work == 0) std::this_thread::yield();
        }
      });
    }
  }

  /// Does not wait for the command, so that several are executed at a time.
  void submit(Bytes body) {
    while (first_.deliveries.size() > 8) turn();
    ++commands_;
    ++sequence_;
    first_.push(batch({{session_, commands_, std::move(body), kKv, 0, commands_}}, sequence_),
                value_id(sequence_), ++instance_);
  }
  void wait_for_commands() {
    while (!first_.has_answer(sequence_) || raw(first_.engine().executed()) < instance_) turn();
  }
  void stop_threads() {
    threads_.clear();
    first_.poll();
  }

 private:
  /// The calling thread is the first worker and the network stage.
  void turn() {
    if (first_.engine().poll(0, 8).work == 0) std::this_thread::yield();
    first_.take_replies();
  }

  std::uint64_t commands_ = 0;
  std::vector<std::jthread> threads_;
};
INSTANTIATE_FOR_EACH_SETUP(GarbageOnThreadsTest);

TEST_P(GarbageOnThreadsTest, WorkersFreeDeletedListsAtTheSameTime) {
  // The keys belong to different workers, and each list takes several steps to free.
  const std::vector<std::string> keys = {key_in_class(0), key_in_class(90), key_in_class(180)};
  const std::string item(1'000, 'v');
  for (int round = 0; round < 2; ++round) {
    for (std::size_t i = 0; i < 40 * keys.size(); ++i) {
      std::vector<std::string_view> words = {"RPUSH", keys[i % keys.size()]};
      words.resize(42, item);
      submit(redis_body(words));
    }
    for (const std::string& key : keys) submit(kv_body(kv::KvOp::kRemove, key));
  }
  wait_for_commands();
  EXPECT_GT(first_.kv().unfreed_bytes(), 0U);
  for (int tick = 1; tick < 80; ++tick) submit(kv_body(kv::KvOp::kTime, "", "", tick));
  wait_for_commands();
  stop_threads();

  EXPECT_EQ(first_.kv().unfreed_bytes(), 0U);
  EXPECT_FALSE(first_.answers.empty());
  for (const auto& [name, answer] : first_.answers) EXPECT_EQ(answer.status, CommandStatus::kOk);
  const StateHashes hashes = first_.hashes();
  EXPECT_EQ(hashes.kept, hashes.recomputed);
}

}  // namespace
}  // namespace annulus::statemachine
