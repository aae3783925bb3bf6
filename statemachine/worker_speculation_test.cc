// Reads that are executed before their turn: what their clients get, and when.
#include <gtest/gtest.h>

#include <array>
#include <functional>

#include "consensus/reader.h"
#include "tests/support/worker_fixture.h"

namespace annulus::statemachine {
namespace {

class WorkerSpeculationTest : public WorkerFixture {
 protected:
  /// The first replica hears of what may become the value `sequence`.
  void propose(const std::vector<TestCommand>& commands, std::uint64_t sequence) {
    first_.push(batch(commands, sequence), id(sequence), 0, DeliveryKind::kProposed);
    first_.poll();
  }
  std::uint64_t early() const { return first_.count(WorkerCounter::kEarly); }
  std::uint64_t used() const { return first_.count(WorkerCounter::kAnsweredEarly); }
};

TEST_F(WorkerSpeculationTest, NothingLeavesBeforeItsTurn) {
  const auto last = decide({put(1, "k", "v"), put(2, "l", "w")});
  first_.answers.clear();
  propose({read("k"), read("l"), read("none")}, last + 1);
  EXPECT_EQ(early(), 3u);
  EXPECT_TRUE(first_.answers.empty());
  const auto value = decide({read("k"), read("l"), read("none")});
  EXPECT_EQ((first_.answers[{value, 0}].bytes), "v");
  EXPECT_EQ((first_.answers[{value, 1}].bytes), "w");
  EXPECT_EQ((first_.answers[{value, 2}].status), CommandStatus::kNotFound);
  EXPECT_EQ(used(), 3u);
}

TEST_F(WorkerSpeculationTest, WhatIsWrittenInBetweenIsSeen) {
  auto last = decide({put(1, "k", "old")});
  std::uint64_t sequence = 2;
  const std::vector<std::function<TestCommand()>> writes = {
      [&] { return put(sequence++, "k", "new"); },
      [&] {
        const Bytes group = atomic_body({{kKv, kv_body(kv::KvOp::kPut, "k", "newer")}});
        return TestCommand{session_, sequence++, group, kSystemService};
      },
  };
  for (const auto& write : writes) {
    propose({read("k")}, last + 2);
    decide({write()});
    last = decide({read("k")});
    EXPECT_EQ((first_.answers[{last, 0}].bytes).substr(0, 3), "new");
    second_.push(batch({read("k")}, last), id(last), 0, DeliveryKind::kQuery);
    second_.poll();
    EXPECT_EQ((second_.answers[{last, 0}].bytes), (first_.answers[{last, 0}].bytes));
  }
  EXPECT_EQ(early(), 2u);
  EXPECT_EQ(used(), 0u);
}

TEST_F(WorkerSpeculationTest, WriteOfAnotherKeyDisturbsNothing) {
  const auto last = decide({put(1, "k", "v")});
  propose({read("k")}, last + 2);
  decide({put(2, "l", "w")});
  const auto value = decide({read("k")});
  EXPECT_EQ((first_.answers[{value, 0}].bytes), "v");
  EXPECT_EQ(used(), 1u);
}

TEST_F(WorkerSpeculationTest, ReadBehindAWriteOfItsOwnValueIsExecutedInItsTurn) {
  const auto last = decide({put(1, "k", "old")});
  const std::vector<TestCommand> commands = {read("k"), put(2, "k", "new"), read("k")};
  propose(commands, last + 1);
  EXPECT_EQ(early(), 1u);
  const auto value = decide(commands);
  EXPECT_EQ((first_.answers[{value, 0}].bytes), "old");
  EXPECT_EQ((first_.answers[{value, 2}].bytes), "new");
}

TEST_F(WorkerSpeculationTest, WhatIsNeverDecidedLeavesNothing) {
  const auto last = decide({put(1, "k", "v")});
  const auto before = first_.hashes();
  for (std::uint64_t i = 0; i < 3 * Speculation::kValuesMax; ++i) {
    propose({read("k"), increment(2, "n")}, last + 100 + i);
  }
  propose({increment(2, "n")}, last + 99);
  EXPECT_EQ(first_.hashes().recomputed, before.recomputed);
  EXPECT_EQ(first_.hashes().executed, before.executed);
  const auto value = decide({read("n")});
  EXPECT_EQ((first_.answers[{value, 0}].status), CommandStatus::kNotFound);
  expect_same_state();
}

TEST_F(WorkerSpeculationTest, ReadsByIndexAreWorkedOutWhileTheAcceptorsAreAsked) {
  decide({put(1, "k", "v")});
  const std::uint64_t marked = (std::uint64_t{1} << 63) + 7;
  ASSERT_TRUE(consensus::Reader::reads(marked));
  propose({read("k")}, marked);
  EXPECT_EQ(early(), 1u);
  first_.push(batch({read("k")}, marked), id(marked), 0, DeliveryKind::kRead);
  first_.poll();
  EXPECT_EQ((first_.answers[{marked, 0}].bytes), "v");
  EXPECT_EQ(used(), 1u);
}

TEST_F(WorkerSpeculationTest, WhatWaitsLongerIsNotLostToWhatComesLater) {
  const auto last = decide({put(1, "k", "v")});
  const std::uint64_t values = 2 * Speculation::kValuesMax;
  for (std::uint64_t i = 1; i <= values; ++i) propose({read("k")}, last + i);
  for (std::uint64_t i = 1; i <= values; ++i) {
    EXPECT_EQ((first_.answers[{decide({read("k")}), 0}].bytes), "v");
  }
  EXPECT_EQ(used(), Speculation::kValuesMax);
}

/// The counter of changes is one for many keys, so a version depends on all of them.
TEST_F(WorkerSpeculationTest, VersionIsOfAllKeysThatShareItsCounter) {
  Footprint of_version;
  Footprint of_value;
  const std::string key = "k";
  const std::array keys{std::as_bytes(std::span{key})};
  const kv::KvRequest versions{.op = kv::KvOp::kVersions, .items = keys};
  Bytes body(kv::body_bytes(versions));
  kv::encode(versions, body);
  first_.kv_.footprint(body, of_version);
  first_.kv_.footprint(kv_body(kv::KvOp::kRead, "k"), of_value);
  ASSERT_EQ(of_version.accesses().size(), 1u);
  const std::uint64_t hash = of_value.accesses()[0].first;
  EXPECT_EQ(of_version.accesses()[0].first, hash >> 49 << 49);
  EXPECT_EQ(of_version.accesses()[0].last, hash | ((std::uint64_t{1} << 49) - 1));
}

/// Where it is rarely of use, hardly any time goes into it.
TEST_F(WorkerSpeculationTest, WritersOfWhatIsReadEndIt) {
  auto last = decide({put(1, "k", "v")});
  for (std::uint64_t i = 0; i < 60; ++i) {
    propose({read("k")}, last + 2);
    decide({put(2 + i, "k", std::to_string(i))});
    last = decide({read("k")});
    ASSERT_EQ((first_.answers[{last, 0}].bytes), std::to_string(i));
  }
  EXPECT_LE(early(), 10u);
}

}  // namespace
}  // namespace annulus::statemachine
