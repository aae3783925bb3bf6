#include <atomic>
#include <functional>
#include <random>
#include <thread>

#include "statemachine/services/btree/btree.h"
#include "tests/support/ledger.h"
#include "tests/support/worker_fixture.h"

namespace annulus::statemachine {
namespace {

/// The service beside the key-value service that all replicas of the fixture have.
constexpr std::uint8_t kSecond = 2;
enum class Kind : std::uint8_t { kLedger, kKv, kBtree };

std::unique_ptr<OwnedService> make_service(Kind kind, std::uint64_t limit) {
  switch (kind) {
    case Kind::kLedger:
      return std::make_unique<Ledger>(kSecond, limit);
    case Kind::kKv:
      return std::make_unique<kv::KvService>(kv::KvOptions{kSecond, limit});
    case Kind::kBtree:
      return std::make_unique<btree::BtreeService>(btree::BtreeOptions{kSecond, limit});
  }
  return nullptr;
}

/// How commands are drawn.
struct Mix {
  Kind kind = Kind::kLedger;
  std::uint32_t several_ppm = 0;   // touch keys of several classes
  std::uint32_t conflict_ppm = 0;  // go to one key
  std::uint32_t repeated_ppm = 0;  // were executed before, or are too old
  std::uint64_t limit = 1u << 30;
};

using Random = std::mt19937_64;
bool one_in_a_million(Random& random, std::uint32_t ppm) { return random() % 1'000'000 < ppm; }

template <typename Request>
Bytes body_of(const Request& request) {
  Bytes body(body_bytes(request));
  encode(request, body);
  return body;
}

Bytes draw_kv(Random& random, const Mix& mix) {
  using kv::KvOp;
  const auto draw_key = [&] {
    return one_in_a_million(random, mix.conflict_ppm) ? "wanted" : std::to_string(random() % 900);
  };
  const std::string key = draw_key();
  const std::string value =
      random() % 3 == 0 ? std::to_string(random() % 100) : std::string(random() % 900, 'v');
  if (one_in_a_million(random, mix.several_ppm)) {
    const std::string other = draw_key();
    constexpr KvOp kSeveral[] = {KvOp::kPutMany, KvOp::kReadMany, KvOp::kRemoveMany, KvOp::kExist};
    const KvOp op = kSeveral[random() % 4];
    std::vector<std::span<const std::byte>> items{std::as_bytes(std::span{key}),
                                                  std::as_bytes(std::span{other})};
    if (op == KvOp::kPutMany) items.insert(items.begin() + 1, 2, std::as_bytes(std::span{value}));
    if (op == KvOp::kPutMany) std::swap(items[2], items[3]);
    if (random() % 50 == 0) return body_of(kv::KvRequest{.op = KvOp::kClear});
    return body_of(kv::KvRequest{.op = op, .items = items});
  }
  constexpr KvOp kOne[] = {KvOp::kPut,    KvOp::kPut,       KvOp::kRead,         KvOp::kRemove,
                           KvOp::kAppend, KvOp::kIncrement, KvOp::kReadAndRemove};
  const KvOp op = kOne[random() % std::size(kOne)];
  return kv_body(op, key, op == KvOp::kPut || op == KvOp::kAppend ? value : "", 1);
}

Bytes draw_btree(Random& random, const Mix& mix) {
  using btree::BtreeOp;
  const std::uint64_t far = std::uint64_t{1} << (random() % 2 == 0 ? 20 : 40);
  const std::uint64_t key =
      one_in_a_million(random, mix.conflict_ppm) ? 77 : random() % 2 * far + random() % 3'000;
  const std::uint64_t wide = one_in_a_million(random, mix.several_ppm) ? 2'000 : 20;
  const std::uint64_t last = key + random() % wide;
  const std::string value(random() % 60, static_cast<char>('a' + random() % 26));
  switch (random() % 8) {
    case 0:
      return body_of(btree::BtreeRequest{.op = BtreeOp::kRange, .key = key, .last = last});
    case 1:
      return body_of(btree::BtreeRequest{.op = BtreeOp::kCount, .key = key, .last = last});
    case 2:
    case 3:
      return body_of(btree::BtreeRequest{.op = BtreeOp::kDelete, .key = key});
    default:
      if (random() % 2'000 == 0) return body_of(btree::BtreeRequest{.op = BtreeOp::kClear});
      return body_of(btree::BtreeRequest{
          .op = BtreeOp::kInsert, .key = key, .value = std::as_bytes(std::span{value})});
  }
}

Bytes draw_ledger(Random& random, const Mix& mix) {
  LedgerOrder order;
  const bool several = one_in_a_million(random, mix.several_ppm);
  const auto account = [&] { return static_cast<std::uint32_t>(random() % Ledger::kAccounts); };
  order.first = one_in_a_million(random, mix.conflict_ppm) ? 77 : account();
  order.last = several ? std::max(order.first, account()) : order.first;
  order.amount = static_cast<std::uint32_t>(random() % 1'000);
  order.op = static_cast<LedgerOp>(several ? 3 + random() % 2 : 1 + random() % 3);
  return system_body(order);
}

class WorkerParallel : public WorkerFixture {
 protected:
  TestCommand draw(Random& random, const Mix& mix) {
    TestCommand command;
    command.service = kSecond;
    constexpr Bytes (*kDraw[])(Random&, const Mix&) = {draw_ledger, draw_kv, draw_btree};
    command.body = kDraw[static_cast<std::size_t>(mix.kind)](random, mix);
    if (random() % 100 == 0) command.body.pop_back();  // malformed
    command.session = session_;
    // What writes is refused so, and changes nothing.
    if (random() % 8 == 0) {
      command.flags = kReadOnly;
      return command;
    }
    command.sequence = next_++;
    if (one_in_a_million(random, mix.repeated_ppm)) {
      command.sequence -= std::min<std::uint64_t>(random() % 80, command.sequence - 1);
    }
    // 64 may be outstanding: what is answered lies below.
    command.acked_below = next_ > 60 ? std::min(next_ - 60, command.sequence) : 1;
    return command;
  }

  /// Values in order; the first opens the session.
  std::vector<Bytes> draw_order(std::uint64_t seed, const Mix& mix, std::uint32_t values) {
    Random random(seed);
    next_ = 1;
    std::vector<Bytes> order{decided_[0]};
    while (order.size() < values) {
      std::vector<TestCommand> commands;
      for (std::uint64_t i = 1 + random() % 100; i != 0; --i) {
        const bool other_service = random() % 200 == 0;
        commands.push_back(other_service ? increment(next_++, "a") : draw(random, mix));
      }
      order.push_back(batch(commands, order.size() + 1, random() % 4 == 0 ? kNoReplica : 0));
    }
    return order;
  }

  std::uint64_t next_ = 1;  // sequence
};

/// How a replica executes.
struct Way {
  std::string execution;
  std::uint32_t workers = 1;
};

/// What a replica came to.
struct Outcome {
  std::map<std::pair<std::uint64_t, std::uint32_t>, Answer> answers;
  std::vector<ContentHash> classes;  // of the second service
  std::uint64_t room = 0;            // the same
  StateHashes hashes;
  std::uint64_t runs = 0;
  std::uint64_t awaited = 0;
};

/// Gives a replica the order, and its workers turns until `between` has had it executed.
Outcome execute(const std::vector<Bytes>& order, const Mix& mix, const Way& way,
                const std::function<void(Replica&)>& between) {
  const std::unique_ptr<OwnedService> service = make_service(mix.kind, mix.limit);
  Replica replica(0, {.reply_ring = 64,
                      .workers = way.workers,
                      .execution = way.execution,
                      .second = service.get()});
  const auto turn = [&] {
    between(replica);
    replica.take_replies();
  };
  for (std::uint64_t i = 1; i <= order.size(); ++i) {
    while (replica.deliveries_.size() == replica.deliveries_.capacity()) turn();
    replica.push(order[i - 1], {NodeId{5}, kEpoch, i}, i);
    turn();
  }
  for (int turns = 0; raw(replica.worker().executed()) < order.size(); ++turns) {
    if (turns == 10'000'000) {
      ADD_FAILURE() << "stands still at " << raw(replica.worker().executed());
      break;
    }
    turn();
  }
  turn();
  std::vector<ContentHash> classes(service->key_classes());
  service->hashes(classes);
  return {replica.answers,
          classes,
          service->room(),
          replica.hashes(),
          replica.count(WorkerCounter::kSectionRuns),
          replica.count(WorkerCounter::kAwaited)};
}
Outcome execute_alone(const std::vector<Bytes>& order, const Mix& mix) {
  return execute(order, mix, {"sequential", 1},
                 [](Replica& replica) { replica.worker().poll(0, 8); });
}

void expect_same(const Outcome& outcome, const Outcome& expected) {
  EXPECT_TRUE(outcome.answers == expected.answers);
  EXPECT_TRUE(outcome.classes == expected.classes);
  EXPECT_EQ(outcome.room, expected.room);
  EXPECT_EQ(outcome.hashes.kept, outcome.hashes.recomputed);
  EXPECT_EQ(outcome.hashes.recomputed, expected.hashes.recomputed);
}

constexpr Mix kMixes[] = {
    {},
    {.several_ppm = 20'000},
    {.several_ppm = 1'000'000},
    {.conflict_ppm = 250'000, .repeated_ppm = 50'000},
    {.conflict_ppm = 1'000'000},
    {.several_ppm = 50'000, .repeated_ppm = 10'000, .limit = 100'000},  // full most of the time
    {.kind = Kind::kKv, .several_ppm = 20'000, .conflict_ppm = 10'000},
    {.kind = Kind::kKv, .several_ppm = 300'000, .conflict_ppm = 250'000, .repeated_ppm = 10'000},
    {.kind = Kind::kKv, .several_ppm = 50'000, .limit = 100'000},
    {.kind = Kind::kBtree, .several_ppm = 50'000, .conflict_ppm = 10'000},
    {.kind = Kind::kBtree, .several_ppm = 500'000, .conflict_ppm = 500'000},
    {.kind = Kind::kBtree, .several_ppm = 50'000, .limit = 30'000},
};

class WorkerModes : public WorkerParallel, public testing::WithParamInterface<std::string> {};

// Every number of workers from 1 to 8 has its turn.
TEST_P(WorkerModes, ComeToWhatOneWorkerDoes) {
  std::uint64_t seed = 0;
  for (const Mix& mix : kMixes) {
    const std::vector<Bytes> order = draw_order(++seed, mix, 60);
    const Outcome expected = execute_alone(order, mix);
    EXPECT_EQ(expected.hashes.kept, expected.hashes.recomputed);
    for (const std::uint64_t workers : {1 + 3 * seed % 8, std::uint64_t{8}}) {
      SCOPED_TRACE(testing::Message() << "seed " << seed << ", workers " << workers);
      Random random(seed * 100 + workers);
      // In any order, as the machine might: each worker may be ahead of or behind the others.
      const Outcome outcome = execute(
          order, mix, {GetParam(), static_cast<std::uint32_t>(workers)}, [&](Replica& replica) {
            std::vector<dataplane::Stage*> stages = replica.worker().executors();
            stages.push_back(&replica.worker());
            stages[random() % stages.size()]->poll(0, 1 + static_cast<std::uint32_t>(random() % 3));
          });
      expect_same(outcome, expected);
      if (workers > 1 && mix.several_ppm < 1'000'000 && GetParam() != "sequential") {
        EXPECT_GT(outcome.runs, 20u);
      }
    }
  }
}

TEST_P(WorkerModes, OnThreadsOfTheirOwnComeToWhatOneWorkerDoes) {
  const Mix mix{.several_ppm = 5'000, .conflict_ppm = 100'000, .repeated_ppm = 10'000};
  const std::vector<Bytes> order = draw_order(99, mix, 400);
  const Outcome expected = execute_alone(order, mix);
  std::atomic<bool> stopped{false};
  std::vector<std::thread> threads;
  const Outcome outcome = execute(order, mix, {GetParam(), 4}, [&](Replica& replica) {
    if (threads.empty()) {
      for (dataplane::Stage* stage : replica.worker().executors()) {
        threads.emplace_back([stage, &stopped] {
          while (!stopped.load(std::memory_order_relaxed)) {
            if (stage->poll(0, 4).work == 0) std::this_thread::yield();
          }
        });
      }
    }
    if (replica.worker().poll(0, 8).work == 0) std::this_thread::yield();
    // All is executed: the threads end before the stages do.
    if (raw(replica.worker().executed()) == order.size() && !stopped.exchange(true)) {
      for (std::thread& thread : threads) thread.join();
    }
  });
  expect_same(outcome, expected);
}

/// Keys of all owners are read, counted, written and removed, and hardly anybody waits for others.
TEST_F(WorkerParallel, CommandsWithSeveralKeysAreExecutedInParts) {
  using btree::BtreeOp;
  using kv::KvOp;
  Random random(7);
  for (const Kind kind : {Kind::kKv, Kind::kBtree}) {
    const Mix mix{.kind = kind};
    const auto draw_body = [&] {
      if (kind == Kind::kBtree) {
        const std::uint64_t key = random() % 4'000 * 1'000;
        const std::uint64_t last = key + random() % 3'000'000;
        switch (random() % 3) {
          case 0:
            return body_of(btree::BtreeRequest{.op = BtreeOp::kCount, .key = key, .last = last});
          case 1:
            return body_of(btree::BtreeRequest{.op = BtreeOp::kRange,
                                               .key = key,
                                               .last = last,
                                               .limit = static_cast<std::uint32_t>(random() % 40),
                                               .bytes_limit = 1'500});
          default:
            return body_of(btree::BtreeRequest{.op = BtreeOp::kInsert, .key = key});
        }
      }
      std::vector<std::string> keys(2 + random() % 9);
      for (std::string& key : keys) key = std::to_string(random() % 300);
      std::vector<std::span<const std::byte>> items;
      constexpr KvOp kOps[] = {KvOp::kPutMany, KvOp::kReadMany, KvOp::kRemoveMany, KvOp::kExist};
      const KvOp op = kOps[random() % 4];
      for (const std::string& key : keys) {
        items.push_back(std::as_bytes(std::span{key}));
        if (op == KvOp::kPutMany) items.push_back(std::as_bytes(std::span{keys[0]}));
      }
      return body_of(kv::KvRequest{.op = op, .items = items});
    };
    std::vector<Bytes> order{decided_[0]};
    for (std::uint64_t sequence = 1; order.size() < 60;) {
      std::vector<TestCommand> commands(50);
      for (TestCommand& command : commands) {
        command = {session_, sequence, draw_body(), kSecond};
        command.acked_below = sequence > 60 ? sequence - 60 : 1;
        ++sequence;
      }
      order.push_back(batch(commands, order.size() + 1));
    }
    const Outcome expected = execute_alone(order, mix);
    for (const std::uint32_t workers : {2u, 5u}) {
      const Outcome outcome = execute(order, mix, {"ranges", workers}, [&](Replica& replica) {
        std::vector<dataplane::Stage*> stages = replica.worker().executors();
        stages.push_back(&replica.worker());
        stages[random() % stages.size()]->poll(0, 1);
      });
      expect_same(outcome, expected);
      EXPECT_LT(outcome.awaited, 10u);  // of 3,000: for places of the session's window
      EXPECT_GT(outcome.runs, 150u);
    }
  }
}

INSTANTIATE_TEST_SUITE_P(All, WorkerModes, testing::ValuesIn(execution_mode_names()),
                         [](const auto& mode) { return mode.param; });

}  // namespace
}  // namespace annulus::statemachine
