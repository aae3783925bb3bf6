// Commands whose body fits no value: gathered piece by piece, executed once, forgotten.
#include "statemachine/sessions/long_commands.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kPiece = 40'000;

class LongCommandTest : public EachSetupFixture {
 protected:
  /// The body of an atomic group of PUTs of `value_bytes` each.
  static Bytes group(std::uint32_t puts, std::size_t value_bytes) {
    AtomicHead head{static_cast<std::uint8_t>(SystemCommand::kAtomic), {}, puts};
    Bytes body = system_body(head);
    for (std::uint32_t i = 0; i < puts; ++i) {
      const Bytes put = kv_body(kv::KvOp::kPut, "k" + std::to_string(i),
                                std::string(value_bytes, static_cast<char>('a' + i % 26)));
      const AtomicPart part{kKv, {}, static_cast<std::uint32_t>(put.size())};
      const Bytes part_bytes = system_body(part);
      body.insert(body.end(), part_bytes.begin(), part_bytes.end());
      body.insert(body.end(), put.begin(), put.end());
      body.resize((body.size() + 7) & ~std::size_t{7});
    }
    return body;
  }
  static std::uint32_t pieces_of(const Bytes& body) {
    return static_cast<std::uint32_t>((body.size() + kPiece - 1) / kPiece);
  }
  static Bytes piece_body(const Bytes& body, std::uint32_t index) {
    const PieceHead head{static_cast<std::uint8_t>(SystemCommand::kPiece),
                         {},
                         static_cast<std::uint32_t>(body.size()),
                         kPiece,
                         index};
    Bytes piece = system_body(head);
    const std::size_t from = std::size_t{index} * kPiece;
    piece.insert(piece.end(), body.begin() + static_cast<std::ptrdiff_t>(from),
                 body.begin() + static_cast<std::ptrdiff_t>(std::min(from + kPiece, body.size())));
    return piece;
  }
  CommandStatus send_piece(std::uint64_t session, std::uint64_t sequence, const Bytes& body,
                           std::uint32_t index) {
    const auto value = decide({{session, sequence, piece_body(body, index), kSystemService}});
    return first_.answer(value).status;
  }
  Answer execute(std::uint64_t sequence, const Bytes& body, std::uint8_t service) {
    const LongHead head{static_cast<std::uint8_t>(SystemCommand::kLong),
                        service,
                        {},
                        static_cast<std::uint32_t>(body.size())};
    return first_.answer(decide({{session_, sequence, system_body(head), kSystemService}}));
  }
  std::uint64_t kept() {
    std::uint64_t bodies = 0;
    first_.sessions().long_commands().for_each([&](auto, auto) { ++bodies; });
    return bodies;
  }
};
INSTANTIATE_FOR_EACH_SETUP(LongCommandTest);

TEST_P(LongCommandTest, PiecesInAnyOrderAndRepeatedMakeOneCommand) {
  const Bytes body = group(300, 1'000);
  std::vector<std::uint32_t> order;
  for (std::uint32_t i = 0; i < pieces_of(body); ++i) order.insert(order.end(), {i, i});
  std::shuffle(order.begin(), order.end(), std::mt19937{7});
  for (const std::uint32_t index : order) {
    EXPECT_EQ(send_piece(session_, 1, body, index), CommandStatus::kOk);
  }
  expect_same_state();
  EXPECT_EQ(kept(), 1u);
  EXPECT_EQ(value_of("k7"), "") << "executed before it was ordered";
  const Answer answer = execute(1, body, kSystemService);
  EXPECT_EQ(answer.status, CommandStatus::kOk);
  EXPECT_EQ(answer.bytes.size(), 300 * sizeof(ReplyEntry));
  EXPECT_EQ(value_of("k7"), std::string(1'000, 'h'));
  EXPECT_EQ(value_of("k299"), std::string(1'000, 'a' + 299 % 26));
  EXPECT_EQ(kept(), 0u);
  expect_same_state();
}

TEST_P(LongCommandTest, ExecutedOnceHoweverOftenItIsOrdered) {
  const Bytes body = kv_body(kv::KvOp::kAppend, "k", std::string(45'000, 'x'));
  for (std::uint32_t i = 0; i < pieces_of(body); ++i) send_piece(session_, 1, body, i);
  const Answer first = execute(1, body, kKv);
  EXPECT_EQ(first.status, CommandStatus::kOk);
  EXPECT_EQ(execute(1, body, kKv), first);
  EXPECT_EQ(value_of("k").size(), 45'000u);
  EXPECT_EQ(send_piece(session_, 1, body, 0), CommandStatus::kStaleSequence);
  EXPECT_EQ(kept(), 0u) << "a late piece of a command that was executed";
}

TEST_P(LongCommandTest, ItsPiecesTellWhatWasAnsweredAsEveryCommandDoes) {
  session_ = open(1);
  decide({put(1, "k", "v")});
  const Bytes body = kv_body(kv::KvOp::kPut, "k", std::string(45'000, 'x'));
  for (std::uint32_t i = 0; i < pieces_of(body); ++i) {
    TestCommand piece{session_, 2, piece_body(body, i), kSystemService};
    piece.acked_below = 2;
    EXPECT_EQ(first_.answer(decide({piece})).status, CommandStatus::kOk)
        << "a window of one command has room for the next";
  }
  EXPECT_EQ(execute(2, body, kKv).status, CommandStatus::kOk);
}

TEST_P(LongCommandTest, WithoutOneOfItsPiecesItIsRefused) {
  const Bytes body = group(100, 1'000);
  for (std::uint32_t i = 1; i < pieces_of(body); ++i) send_piece(session_, 1, body, i);
  EXPECT_EQ(execute(1, body, kSystemService).status, CommandStatus::kMalformed);
  EXPECT_EQ(value_of("k50"), "");
  EXPECT_EQ(kept(), 0u);
  EXPECT_EQ(execute(2, body, kSystemService).status, CommandStatus::kMalformed);
}

TEST_P(LongCommandTest, BodiesAndRepliesKeepTheLimitsOfLevel1UntilTheUpgrade) {
  for (std::uint64_t sequence = 1; sequence <= 6; ++sequence) {
    decide({{session_, sequence, kv_body(kv::KvOp::kAppend, "k", std::string(100'000, 'x'))}});
  }
  const TestCommand long_read{session_, 1, kv_items(kv::KvOp::kReadMany, {"k", "k"}), kKv,
                              kReadOnly};
  Bytes piece = system_body(PieceHead{
      std::to_underlying(SystemCommand::kPiece), {}, kBodyBytesMaxAtLevel1 + 1, kPiece, 0});
  piece.resize(piece.size() + kPiece);
  const TestCommand of_long_body{session_, 7, piece, kSystemService};
  EXPECT_EQ(status_of(long_read), CommandStatus::kTooLarge);
  EXPECT_EQ(status_of(of_long_body), CommandStatus::kMalformed);

  ++instance_;
  for (Replica* replica : {&first_, &second_}) {
    replica->push_upgrade(consensus::Versions::at_level(2), instance_);
  }
  EXPECT_NE(status_of(long_read), CommandStatus::kTooLarge);
  EXPECT_NE(status_of(of_long_body), CommandStatus::kMalformed);
}

TEST_P(LongCommandTest, PiecesThatDoNotFitTogetherAreRefused) {
  const Bytes body = group(100, 1'000);
  const Bytes other = group(90, 1'000);
  EXPECT_EQ(send_piece(session_, 1, body, 0), CommandStatus::kOk);
  EXPECT_EQ(send_piece(session_, 1, other, 1), CommandStatus::kMalformed);
  const auto refused = [&](PieceHead head, std::size_t bytes) {
    head.kind = static_cast<std::uint8_t>(SystemCommand::kPiece);
    Bytes piece = system_body(head);
    piece.resize(piece.size() + bytes);
    const auto value = decide({{session_, 2, piece, kSystemService}});
    return first_.answer(value).status == CommandStatus::kMalformed;
  };
  EXPECT_TRUE(refused({0, {}, 1'000, 512, 2}, 512)) << "beyond the end";
  EXPECT_TRUE(refused({0, {}, 1'000, 512, 1}, 512)) << "the last one is shorter";
  EXPECT_TRUE(refused({0, {}, 1'000, 512, 0}, 0)) << "empty";
  EXPECT_TRUE(refused({0, {}, 1'000, 511, 0}, 511)) << "not a multiple of eight";
  EXPECT_TRUE(refused({0, {}, 1'000, 8, 0}, 8)) << "too many";
  EXPECT_TRUE(refused({0, {}, kBodyBytesMaxAtLevel1 + 1, 40'000, 0}, 40'000)) << "too long";
  const PieceHead all{
      static_cast<std::uint8_t>(SystemCommand::kPiece), {}, kBodyBytesMaxAtLevel1, 40'000, 0};
  Bytes first = system_body(all);
  first.resize(first.size() + 40'000);
  EXPECT_EQ(first_.answer(decide({{session_, 2, first, kSystemService}})).status,
            CommandStatus::kTooLarge)
      << "more than all the room there is";
  EXPECT_TRUE(refused({0, {}, 1u << 20, 1u << 20, 0}, 40'000)) << "no segment holds such a piece";
  EXPECT_EQ(kept(), 1u);
  expect_same_state();
}

TEST_P(LongCommandTest, ForgottenWithItsSessionAndBelowTheFloor) {
  const Bytes body = group(100, 1'000);
  const std::uint64_t other = open();
  EXPECT_EQ(send_piece(other, 1, body, 0), CommandStatus::kOk);
  EXPECT_EQ(send_piece(session_, 1, body, 0), CommandStatus::kOk);
  EXPECT_EQ(send_piece(session_, 2, body, 0), CommandStatus::kOk);
  EXPECT_EQ(kept(), 3u);
  // Its client gave the first up: a later command says so.
  TestCommand later = put(3, "k", "v");
  later.acked_below = 2;
  decide({later});
  EXPECT_EQ(kept(), 2u);
  TestCommand alive{session_, 4, system_body(SystemHead{4, {}}), kSystemService};
  alive.acked_below = 4;
  decide({alive});
  EXPECT_EQ(kept(), 1u) << "a session at rest tells it when it is kept alive";
  CloseSession close{};
  close.head.kind = static_cast<std::uint8_t>(SystemCommand::kCloseSession);
  close.session = other;
  decide({{0, 0, system_body(close), kSystemService}});
  EXPECT_EQ(kept(), 0u);
  EXPECT_EQ(send_piece(other, 1, body, 0), CommandStatus::kNoSuchSession);
  expect_same_state();
}

TEST_P(LongCommandTest, WhoHasBegunFindsRoomAndOthersWait) {
  session_ = open(64, 64, false);
  // A quarter of 256 segments of 256 KiB: three bodies of 20 segments, not four.
  const Bytes body(20 * 6 * kPiece, std::byte{1});
  for (std::uint64_t sequence = 1; sequence <= 3; ++sequence) {
    ASSERT_EQ(send_piece(session_, sequence, body, 0), CommandStatus::kOk);
  }
  EXPECT_EQ(send_piece(session_, 4, body, 0), CommandStatus::kNoSpace);
  for (std::uint32_t i = 1; i < pieces_of(body); ++i) {
    ASSERT_EQ(send_piece(session_, 2, body, i), CommandStatus::kOk);
  }
  EXPECT_EQ(execute(2, body, kKv).status, CommandStatus::kMalformed) << "no command of the service";
  EXPECT_EQ(send_piece(session_, 4, body, 0), CommandStatus::kOk);
  expect_same_state();
}

TEST_P(LongCommandTest, ACopyOfTheStateHasWhatWasGathered) {
  const Bytes body = group(700, 1'000);
  for (std::uint32_t i = 0; i < pieces_of(body); i += 2) send_piece(session_, 1, body, i);
  Replica third(0, options_);
  ASSERT_TRUE(third.take_state_of(first_));
  expect_same_state(first_, third);
  const std::vector<TestCommand> all = in_pieces({session_, 1, body, kSystemService}, kPiece);
  const auto execute_on_third = [&](const TestCommand& command) {
    third.push(batch({command}, sequence_ + 1), value_id(sequence_ + 1), instance_ + 1);
    third.poll();
    return third.answer(decide({command})).status;
  };
  for (std::uint32_t i = 1; i < pieces_of(body); i += 2) {
    EXPECT_EQ(execute_on_third(all[i]), CommandStatus::kOk);
  }
  EXPECT_EQ(execute_on_third(all.back()), CommandStatus::kOk);
  EXPECT_EQ(value_of("k699").size(), 1'000u);
  expect_same_state(first_, third);
}

TEST_P(LongCommandTest, ABodyWithoutOneOfItsSegmentsIsNotComplete) {
  send_piece(session_, 1, group(700, 1'000), 0);
  const SegmentStore& source = first_.sessions().piece_segments();
  ASSERT_GT(source.count(), 1u);
  SessionDirectory copy(first_.sessions().options());
  for (std::uint32_t i = 0; i < source.count(); ++i) {
    EXPECT_TRUE(i == 0 || !copy.long_commands().complete());
    ASSERT_TRUE(copy.restore_pieces(source.bytes(SegmentId{i})));
  }
  EXPECT_TRUE(copy.long_commands().complete());
}

}  // namespace
}  // namespace annulus::statemachine
