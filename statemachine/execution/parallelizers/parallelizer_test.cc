// Every mode gives the state and the answers of sequential execution, with any number of workers,
// speculating or not, however unevenly the workers get their turns.
#include "statemachine/execution/parallelizers/parallelizer.h"

#include <atomic>
#include <random>
#include <thread>

#include "tests/support/engine_fixture.h"
#include "tests/support/engine_oracle.h"

namespace annulus::statemachine {
namespace {

void expect_results_of(const EngineOracle& oracle, Replica& replica) {
  for (const auto& [name, answer] : oracle.answers()) {
    ASSERT_EQ(replica.answer(name.first, name.second), answer)
        << "value " << name.first << ", command " << name.second;
  }
  EXPECT_EQ(replica.answers.size(), oracle.answers().size());
  EXPECT_EQ(raw(replica.engine().executed()), oracle.instances());
  EXPECT_EQ(content_of(replica.services), oracle.content());
  for (const std::uint8_t service : {kKv, kBtree, kLedger}) {
    EXPECT_EQ(replica.services[service]->owned()->room(), oracle.room(service));
  }
}

/// Some workers get 64 times as many turns as others, and which ones changes now and then.
void run_in_uneven_turns(const EngineOracle& oracle, Replica& replica, std::uint64_t seed) {
  std::mt19937_64 random(seed);
  std::vector<dataplane::Stage*> tickets;
  const auto turn = [&] {
    if (tickets.empty() || random() % 500 == 0) {
      tickets.clear();
      for (dataplane::Stage* worker : replica.workers) {
        tickets.insert(tickets.end(), std::size_t{1} << random() % 3 * 3, worker);
      }
    }
    tickets[random() % tickets.size()]->poll(0, 1 + static_cast<std::uint32_t>(random() % 3));
    if (random() % 4 == 0) replica.take_replies();
  };
  for (const EngineOracle::Event& event : oracle.events()) {
    for (int turns = 0; replica.deliveries.full(); ++turns) {
      ASSERT_LT(turns, 1'000'000) << "it stalls at " << raw(replica.engine().executed());
      turn();
    }
    replica.push(event.batch, value_id(event.sequence), event.instance, event.kind);
    // Only a replica that has caught up speculates.
    if (event.kind == DeliveryKind::kProposed && random() % 4 == 0) replica.poll();
    if (random() % 2 == 0) replica.engine().poll(0, 8);
    for (std::uint64_t turns = random() % (4 * replica.workers.size()); turns != 0; --turns) turn();
  }
  replica.poll();
}

class ParallelizerTest : public testing::TestWithParam<std::string> {
 protected:
  /// The options that make a difference in the mode.
  static std::vector<ReplicaOptions> variants(const std::vector<std::uint32_t>& worker_counts) {
    const ExecutionMode& mode = *find_execution_mode(GetParam());
    std::vector<ReplicaOptions> all;
    for (const std::uint32_t workers : worker_counts) {
      if (!mode.uses_several_workers && workers != worker_counts[0]) break;
      for (const Speculate speculate : {Speculate::kEverything, Speculate::kNothing}) {
        all.push_back({.reply_ring = 16,
                       .workers = workers,
                       .execution = GetParam(),
                       .speculate = speculate,
                       .batches_per_balance = 8});
        if (!mode.has_owners) break;
      }
    }
    return all;
  }
};
INSTANTIATE_TEST_SUITE_P(All, ParallelizerTest, testing::ValuesIn(execution_mode_names()),
                         [](const auto& mode) { return mode.param; });

/// So that a change of the oracle or the engine does not leave a mechanism untested.
void expect_all_paths_taken(const ReplicaOptions& options, const Replica& replica) {
  using Counter = WorkerCounter;
  std::vector<Counter> counters{Counter::kRepeated,  Counter::kRefusedStale, Counter::kPacked,
                                Counter::kExclusive, Counter::kLongCommands, Counter::kReads,
                                Counter::kQueries,   Counter::kAtomicGroups};
  const ExecutionMode& mode = *find_execution_mode(options.execution);
  if (mode.has_owners && options.speculate == Speculate::kEverything) {
    counters.insert(counters.end(), {Counter::kAnsweredEarly, Counter::kRolledBack});
  }
  if (mode.has_owners && mode.uses_several_workers && options.workers > 1) {
    counters.insert(counters.end(), {Counter::kMeetings, Counter::kDivided, Counter::kOwnersMoved});
  }
  for (const Counter counter : counters) {
    EXPECT_GT(replica.count(counter), 0u) << "counter " << static_cast<int>(counter);
  }
}

TEST_P(ParallelizerTest, InUnevenTurnsItGivesSequentialResults) {
  // Pass --gtest_repeat and --gtest_shuffle to try further seeds.
  const int shuffled =
      GTEST_FLAG_GET(shuffle) ? testing::UnitTest::GetInstance()->random_seed() : 0;
  for (const std::uint64_t seed : {2 * shuffled + 1, 2 * shuffled + 2}) {
    const EngineOracle oracle(seed, 8);
    Replica reference(1);
    run_in_uneven_turns(oracle, reference, seed);
    const StateHashes expected = reference.hashes();
    for (ReplicaOptions options : variants({1, 2, 3, 8, 32})) {
      SCOPED_TRACE(testing::Message() << "seed " << seed << ", workers " << options.workers
                                      << ", speculate " << static_cast<int>(options.speculate));
      options.batches_in_flight = (seed + options.workers) % 2 == 0 ? 256 : 4;
      Replica replica(0, options);
      run_in_uneven_turns(oracle, replica, seed * 100 + options.workers);
      ASSERT_NO_FATAL_FAILURE(expect_results_of(oracle, replica));
      const StateHashes hashes = replica.hashes();
      EXPECT_EQ(hashes.kept, expected.recomputed);
      EXPECT_EQ(hashes.recomputed, expected.recomputed);
      if (shuffled == 0) expect_all_paths_taken(options, replica);
    }
  }
}

// The oracle knows nothing of partitions, so one worker gives the expected results here.
TEST_P(ParallelizerTest, WithADividedStateItGivesTheResultsOfOneWorker) {
  const EngineOracle oracle(7, 6);
  const auto run = [&oracle](ReplicaOptions options) {
    options.partitions = 4;
    Replica replica(0, options);
    replica.exchange.partitions().assign({consensus::PartitionMask{0b0110}, 0});
    const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, 0b1010};
    replica.push(plain_batch({{0, 1, system_body(body), kSystemService}}, 0), value_id(0), 0);
    run_in_uneven_turns(oracle, replica, options.workers);
    EXPECT_EQ(replica.count(WorkerCounter::kPartitionsHeld), 0b0110u);
    EXPECT_EQ(raw(replica.engine().executed()), oracle.instances());
    return std::pair{replica.hashes().recomputed, replica.answers};
  };
  const auto [hash, answers] = run({});
  for (const ReplicaOptions& options : variants({2, 8})) {
    const auto [its_hash, its_answers] = run(options);
    for (const auto& [name, answer] : answers) {
      ASSERT_TRUE(its_answers.contains(name));
      ASSERT_EQ(its_answers.at(name), answer) << "value " << name.first << ", " << name.second;
    }
    EXPECT_EQ(its_hash, hash);
  }
}

/// The calling thread is the first worker and the network stage. It has the state copied once.
void run_on_threads(const EngineOracle& oracle, Replica& replica) {
  std::atomic<bool> stopped{false};
  std::vector<std::thread> threads;
  for (dataplane::Stage* worker : replica.engine().other_workers()) {
    threads.emplace_back([worker, &stopped] {
      while (!stopped.load(std::memory_order_relaxed)) {
        if (worker->poll(0, 4).work == 0) std::this_thread::yield();
      }
    });
  }
  const auto turn = [&] {
    if (replica.engine().poll(0, 8).work == 0) std::this_thread::yield();
    replica.take_replies();
  };
  for (const EngineOracle::Event& event : oracle.events()) {
    while (replica.deliveries.size() > (event.kind == DeliveryKind::kProposed ? 0U : 8U)) turn();
    replica.push(event.batch, value_id(event.sequence), event.instance, event.kind);
    if (event.kind == DeliveryKind::kDecided && event.instance == oracle.instances() / 3) {
      replica.ask_for_copy(event.instance);
    }
    turn();
  }
  while (raw(replica.engine().executed()) < oracle.instances()) turn();
  stopped.store(true, std::memory_order_relaxed);
  for (std::thread& thread : threads) thread.join();
  replica.poll();
}

/// A second replica loads the copy, and executes the rest of the order.
void expect_sound_on_threads(const EngineOracle& oracle, const ReplicaOptions& options) {
  Replica replica(0, options);
  run_on_threads(oracle, replica);
  expect_results_of(oracle, replica);

  Replica follower(1, {.is_upgraded = options.is_upgraded});
  ASSERT_TRUE(follower.install_copy_of(replica));
  for (const EngineOracle::Event& event : oracle.events()) {
    if (event.kind != DeliveryKind::kDecided) continue;
    if (event.instance <= raw(follower.engine().installed())) continue;
    follower.push(event.batch, value_id(event.sequence), event.instance);
    follower.poll();
  }
  EXPECT_EQ(follower.hashes().recomputed, replica.hashes().kept);
}

TEST_P(ParallelizerTest, OnThreadsItGivesSequentialResultsAndASoundCopy) {
  const EngineOracle oracle(99, 6);
  for (const ReplicaOptions& options : variants({3})) expect_sound_on_threads(oracle, options);
}

TEST(GuessedScriptsTest, TheyGiveSequentialResultsWhetherTheyStayOrEscape) {
  // Pass --gtest_repeat and --gtest_shuffle to try further seeds.
  const int seed = GTEST_FLAG_GET(shuffle) ? testing::UnitTest::GetInstance()->random_seed() : 0;
  const EngineOracle oracle(seed, 8, true);
  for (const std::uint32_t workers : {1, 2, 8}) {
    SCOPED_TRACE(testing::Message() << "seed " << seed << ", workers " << workers);
    const ReplicaOptions options{.reply_ring = 16,
                                 .workers = workers,
                                 .speculate = Speculate::kEverything,
                                 .batches_in_flight = seed % 2 == 0 ? 256U : 8U,
                                 .batches_per_balance = 64,
                                 .is_upgraded = true};
    Replica replica(0, options);
    run_in_uneven_turns(oracle, replica, seed * 100 + workers);
    ASSERT_NO_FATAL_FAILURE(expect_results_of(oracle, replica));
    if (seed == 0 && workers > 1) {
      EXPECT_GT(replica.count(WorkerCounter::kGuessed), 200U);
      EXPECT_GT(replica.count(WorkerCounter::kEscaped), 10U);
      EXPECT_GT(replica.count(WorkerCounter::kRolledBack), 50U);
    }
    expect_sound_on_threads(oracle, options);
  }
}

}  // namespace
}  // namespace annulus::statemachine
