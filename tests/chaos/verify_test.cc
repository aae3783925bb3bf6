#include "tests/chaos/verify.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <set>

#include "tests/chaos/workload.h"

namespace annulus::chaos {
namespace {

using enum Anomaly;
using Anomalies = std::set<Anomaly>;

constexpr Key kA{KeyType::kString, 1};
constexpr Key kB{KeyType::kList, 2};
constexpr Key kR{KeyType::kRegister, 3};

Access put(Key key, std::uint32_t length = 0) { return {key, true, {}, length}; }
Access get(Key key, std::vector<TransactionId> seen = {}) { return {key, false, std::move(seen)}; }

class ChaosVerify : public testing::Test {
 protected:
  /// Adds a transaction that is concurrent with all others since the last await_replies().
  Transaction& send(std::uint32_t connection, std::vector<Access> accesses) {
    history_.push_back({.id = static_cast<TransactionId>(history_.size() + 1),
                        .accesses = std::move(accesses),
                        .connection = connection,
                        .is_in_order = true,
                        .sent = now_,
                        .ended = now_ + 1,
                        .outcome = Outcome::kAnswered});
    return history_.back();
  }
  void await_replies() { now_ += 2; }

  Anomalies found() const {
    Anomalies all;
    for (const auto& [anomaly, example] : verify(history_).anomalies) all.insert(anomaly);
    return all;
  }

  /// Executes the workload serially, with random delays, lost requests and lost replies. With
  /// `delays_reads`, reads overtake nothing, but later transactions overtake them.
  void simulate(std::uint64_t seed, bool delays_reads) {
    bench::Random random(seed);
    Workload workload(seed, seed % 2 == 0 ? std::vector<std::uint32_t>{} : std::vector{0U, 1U});
    history_.clear();
    std::multimap<Nanos, Transaction*> order;
    std::map<std::uint32_t, Nanos> busy_until;
    for (now_ = 0; now_ < 1'500; ++now_) {
      const Transaction drawn = workload.draw(random.below(2) == 0);
      Transaction& each = send(random.below(6), drawn.accesses);
      each.is_in_order = drawn.is_in_order;
      Nanos& busy = busy_until[each.connection];
      Nanos at = busy = std::max<Nanos>(busy, now_ + random.below(20));
      if (delays_reads && !each.writes() && random.below(10) == 0) at += 40;
      each.ended = at + random.below(20);
      if (random.below(10) == 0) {
        each.outcome = Outcome::kUnknown;
        at += random.below(100);
        if (random.below(2) == 0) continue;
      }
      order.emplace(at, &each);
    }
    std::map<Key, std::vector<TransactionId>> store;
    for (const auto& [at, each] : order) {
      for (Access& access : each->accesses) {
        std::vector<TransactionId>& value = store[access.key];
        if (access.is_write && !access.key.is_appended()) value.clear();
        if (access.is_write) value.push_back(each->id);
        access = access.is_write ? put(access.key, value.size()) : get(access.key, value);
      }
    }
  }

  History history_;
  Nanos now_ = 0;
};

TEST_F(ChaosVerify, AcceptsEverySerialExecution) {
  for (std::uint64_t seed = 1; seed <= 20; ++seed) {
    simulate(seed, false);
    EXPECT_EQ(found(), Anomalies{}) << seed;
  }
}

TEST_F(ChaosVerify, FindsAServerThatExecutesReadsLate) {
  for (std::uint64_t seed = 1; seed <= 4; ++seed) {
    simulate(seed, true);
    EXPECT_EQ(found(), (Anomalies{kReadsGoBack, kReadAfterLaterWrite})) << seed;
  }
}

TEST_F(ChaosVerify, FindsALostWrite) {
  for (const Key key : {kA, kR}) {
    for (const Outcome outcome : {Outcome::kAnswered, Outcome::kReplyLost, Outcome::kUnknown}) {
      history_.clear();
      send(1, {put(key, 1)}).outcome = outcome;
      await_replies();
      send(2, {get(key)});
      EXPECT_EQ(found(), outcome == Outcome::kUnknown ? Anomalies{} : Anomalies{kNotSerializable});
    }
  }
}

TEST_F(ChaosVerify, FindsAnOverwrittenValueThatReturns) {
  send(1, {put(kR)});
  await_replies();
  send(2, {put(kR)});
  send(3, {get(kR, {1})});
  EXPECT_EQ(found(), Anomalies{});
  await_replies();
  send(3, {get(kR, {1})});
  EXPECT_EQ(found(), Anomalies{kNotSerializable});
}

TEST_F(ChaosVerify, FindsHalfATransaction) {
  send(1, {put(kA), put(kB)}).outcome = Outcome::kUnknown;
  send(2, {get(kA, {1}), get(kB)});
  EXPECT_EQ(found(), Anomalies{kNotSerializable});
}

TEST_F(ChaosVerify, FindsWriteSkew) {
  send(1, {get(kA), put(kB, 1)});
  send(2, {get(kB), put(kA, 1)});
  EXPECT_EQ(found(), Anomalies{kNotSerializable});
}

TEST_F(ChaosVerify, FindsAWatchThatMissedAWrite) {
  send(1, {put(kA, 1)});
  send(2, {get(kA), put(kA, 2)});
  EXPECT_EQ(found(), Anomalies{kNotSerializable});
}

TEST_F(ChaosVerify, FindsARepeatedWrite) {
  send(1, {put(kA, 1)});
  send(2, {get(kA, {1, 1})});
  EXPECT_EQ(found(), Anomalies{kExecutedTwice});
}

TEST_F(ChaosVerify, FindsTwoWritesAtOnePosition) {
  send(1, {put(kA, 1)});
  send(2, {put(kA, 1)});
  EXPECT_EQ(found(), Anomalies{kForkedKey});
}

TEST_F(ChaosVerify, FindsARefusedWriteThatTookEffect) {
  send(1, {put(kR)}).outcome = Outcome::kNotExecuted;
  send(2, {get(kR, {1})});
  EXPECT_EQ(found(), Anomalies{kUnwrittenValue});
}

TEST_F(ChaosVerify, ReportsAnUnexpectedReply) {
  send(1, {get(kA)}).outcome = Outcome::kUnexpected;
  EXPECT_EQ(found(), Anomalies{kUnexpectedReply});
}

TEST_F(ChaosVerify, OrdersTheWritesOfAConnectionOverAllKeys) {
  send(1, {put(kA, 1)});
  Transaction& second = send(1, {put(kB, 1)});
  send(2, {get(kA), get(kB, {2})});
  EXPECT_EQ(found(), Anomalies{kWritesReordered});
  second.is_in_order = false;
  EXPECT_EQ(found(), Anomalies{});
}

TEST_F(ChaosVerify, FindsAReadThatMissesItsOwnWrite) {
  send(1, {put(kR)});
  send(1, {put(kR)});
  send(1, {get(kR, {1})});
  EXPECT_EQ(found(), Anomalies{kReadBeforeEarlierWrite});
}

TEST_F(ChaosVerify, FindsAReadThatOvertakesItsOwnWriteAfterATimeout) {
  Transaction& write = send(1, {put(kA)});
  write.outcome = Outcome::kUnknown;
  write.error = "outcome unknown";
  await_replies();
  send(1, {get(kA)});
  EXPECT_EQ(found(), Anomalies{}) << "the write may never happen";
  await_replies();
  send(2, {get(kA, {1})});
  EXPECT_EQ(found(), Anomalies{kReadBeforeEarlierWrite});
}

TEST_F(ChaosVerify, FindsPipelinedReadsThatGoBack) {
  send(1, {put(kA, 1), put(kB, 1)});
  send(2, {get(kA, {1})});
  send(2, {get(kB)});
  EXPECT_EQ(found(), Anomalies{kReadsGoBack});
}

TEST_F(ChaosVerify, FindsAReadOfWhatTheNextHolderOfALockWrote) {
  send(1, {get(kR, {4})}).ended = 10;
  send(1, {put(kA, 1)}).ended = 10;
  send(2, {put(kA, 2)});
  await_replies();
  send(2, {put(kR)});
  EXPECT_EQ(found(), Anomalies{kReadAfterLaterWrite});
}

TEST_F(ChaosVerify, FindsACycleThroughSeveralConnections) {
  send(1, {get(kA, {4})});
  send(1, {get(kB)});
  send(2, {get(kB, {5})});
  send(2, {put(kA, 1)});
  send(3, {put(kB, 1)});
  EXPECT_EQ(found(), Anomalies{kConnectionOrder});
}

}  // namespace
}  // namespace annulus::chaos
