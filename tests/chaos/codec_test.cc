#include "tests/chaos/codec.h"

#include <gtest/gtest.h>

#include "tests/chaos/verify.h"

namespace annulus::chaos {
namespace {

Outcome outcome_for(Transaction transaction, std::string_view input, bool is_followed = false) {
  std::vector<Reply> replies;
  while (!input.empty()) replies.push_back(take_reply(input).value());
  EXPECT_EQ(replies.size(), commands_of(transaction).size());
  decode_replies(replies, is_followed, transaction);
  return transaction.outcome;
}

TEST(ChaosCodec, TakesOnlyAWholeReply) {
  constexpr std::string_view kWhole = "*3\r\n$4\r\na\r\nb\r\n$-1\r\n*1\r\n:7\r\n";
  for (std::size_t bytes = 0; bytes <= kWhole.size(); ++bytes) {
    std::string_view input = kWhole.substr(0, bytes);
    EXPECT_EQ(take_reply(input).has_value(), bytes == kWhole.size());
  }
}

TEST(ChaosCodec, ChecksEveryByteOfALargeValue) {
  Access access{{KeyType::kLarge}};
  std::string value = value_of(access.key, 7);
  EXPECT_TRUE(decode_value(value, access));
  EXPECT_EQ(access.seen, std::vector<TransactionId>{7});
  EXPECT_FALSE(decode_value(value.substr(value.find(';') + 1), access));
  value[value.size() / 2] ^= 1;
  EXPECT_FALSE(decode_value(value, access));
}

TEST(ChaosCodec, AllowsCrossSlotOnlyForARangeBesideWritesToSeveralTags) {
  const auto outcome = [](KeyType read, std::uint32_t second_tag) {
    const Transaction transaction{.form = Form::kMulti,
                                  .accesses = {{{KeyType::kString, 0, 1}, true},
                                               {{KeyType::kString, 1, second_tag}, true},
                                               {{read, 2, 3}}}};
    return outcome_for(transaction, "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n-CROSSSLOT\r\n");
  };
  EXPECT_EQ(outcome(KeyType::kList, 2), Outcome::kNotExecuted);
  EXPECT_EQ(outcome(KeyType::kList, 1), Outcome::kUnexpected);
  EXPECT_EQ(outcome(KeyType::kString, 2), Outcome::kUnexpected);
}

TEST(ChaosCodec, AllowsOnlyErrorsThatAFaultJustifies) {
  const Transaction read{.accesses = {Access{}}};
  const Transaction write{.accesses = {{.is_write = true}}};
  constexpr std::string_view kLate = "-ERR this read was not answered in time\r\n";
  EXPECT_EQ(outcome_for(read, kLate, true), Outcome::kNotExecuted);
  EXPECT_EQ(outcome_for(read, kLate), Outcome::kUnexpected);
  EXPECT_EQ(outcome_for(write, kLate, true), Outcome::kUnexpected);
  EXPECT_EQ(outcome_for(read, "-ERR syntax error\r\n", true), Outcome::kUnexpected);
  EXPECT_EQ(outcome_for(write, "-ERR outcome unknown\r\n"), Outcome::kUnknown);
  EXPECT_EQ(outcome_for(write, "-LOADING not executed\r\n"), Outcome::kNotExecuted);
  EXPECT_EQ(outcome_for(write, "-UNAVAILABLE not executed\r\n"), Outcome::kNotExecuted);
}

TEST(ChaosCodec, ShowsThatAnEntityHasExecutedACommandTwice) {
  constexpr Key kFirst{KeyType::kEntity, 1};
  constexpr Key kOther{KeyType::kEntity, 2};
  for (const bool is_repeated : {false, true}) {
    History history;
    decode_replies({Reply{'$', "11 "}}, false, record({.accesses = {{kFirst, true}}}, history));
    decode_replies({Reply{'$', is_repeated ? " 0000000001;0000000001; " : " 0000000001; "}}, false,
                   record({.accesses = {{kOther}, {kFirst}}}, history));
    const Verdict verdict = verify(history);
    EXPECT_EQ(verdict.anomalies.empty(), !is_repeated);
    EXPECT_EQ(verdict.anomalies.contains(Anomaly::kExecutedTwice), is_repeated);
  }
}

TEST(ChaosCodec, JudgesAWatchedTransactionByItsExec) {
  const Transaction watched{.form = Form::kWatch, .accesses = {Access{}, {.is_write = true}}};
  const std::string queued = "+OK\r\n$-1\r\n+OK\r\n+QUEUED\r\n";
  EXPECT_EQ(outcome_for(watched, queued + "*1\r\n:11\r\n"), Outcome::kAnswered);
  EXPECT_EQ(outcome_for(watched, queued + "*-1\r\n"), Outcome::kNotExecuted);
  EXPECT_EQ(outcome_for(watched, queued + "*0\r\n"), Outcome::kUnexpected);
}

}  // namespace
}  // namespace annulus::chaos
