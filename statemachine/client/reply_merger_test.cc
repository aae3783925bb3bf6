#include "statemachine/client/reply_merger.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "services/kv/kv_bodies.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/batch/stream_reads.h"
#include "statemachine/conditional_group.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint8_t kStoreService = 1;

std::vector<std::unique_ptr<Service>> services() {
  std::vector<std::unique_ptr<Service>> all(2);
  all[kStoreService] = std::make_unique<kv::KvService>(kv::KvOptions{.limit_bytes = 1u << 20});
  return all;
}

class ReplyMergerTest : public testing::Test {
 protected:
  /// One of two partitions has counted its keys. The sum, once there is one.
  std::optional<std::int64_t> add(std::uint64_t partition, std::uint64_t as_of,
                                  std::int64_t count) {
    const std::string body = kv::body_of({.op = kv::KvOp::kCount});
    const std::string counted = kv::integer(count);
    const kv::Bytes reply = kv::bytes(counted);
    const auto answer = merger_.add(
        {7, 0}, kStoreService, kv::bytes(body), consensus::Instance{as_of},
        {consensus::PartitionMask{partition}, CommandStatus::kOk, {reply.begin(), reply.end()}});
    if (!answer) return {};
    return kv::decode_integer(answer->bytes);
  }

  PartitionMap map_{2, services(), {{}, equal_partitions(kv::kKeyClasses, 2)}};
  ReplyMerger merger_{map_};
};

TEST_F(ReplyMergerTest, AnswersOnceEachPartitionHas) {
  EXPECT_EQ(add(2, 5, 10), std::nullopt);
  EXPECT_EQ(add(2, 5, 10), std::nullopt) << "another replica of the same partition";
  EXPECT_EQ(add(1, 5, 3), 13);
}

TEST_F(ReplyMergerTest, EndOfAReadKeepsTheWriteWithTheSameNumber) {
  EXPECT_EQ(add(2, 0, 10), std::nullopt);
  merger_.forget({7 | kPositionedBit, 0});
  merger_.forget({7 | std::uint64_t{1} << 63U, 0});  // consensus::Reader marks its batches so.
  EXPECT_EQ(add(1, 0, 3), 13);
}

TEST_F(ReplyMergerTest, PutsTogetherWhatWasReadAtOneInstance) {
  EXPECT_EQ(add(1, 5, 10), std::nullopt);
  EXPECT_EQ(add(2, 9, 200), std::nullopt) << "the value was ordered twice";
  EXPECT_EQ(add(1, 5, 10), std::nullopt) << "that was before";
  EXPECT_EQ(add(1, 9, 30), 230);
}

TEST_F(ReplyMergerTest, PartThatIsTooShortForItsKeysIsMalformed) {
  const std::string body = kv::items_body(kv::KvOp::kReadMany, {"key"});
  const std::vector<std::byte> length_without_value{std::byte{9}, {}, {}, {}};
  for (const std::vector<std::byte>& reply : {length_without_value, std::vector<std::byte>()}) {
    const std::vector<PartitionMap::Part> parts{
        {consensus::PartitionMask{1}, CommandStatus::kOk, reply},
        {consensus::PartitionMask{2}, CommandStatus::kOk, reply}};
    EXPECT_EQ(map_.merge(kStoreService, kv::bytes(body), parts).status, CommandStatus::kMalformed);
  }
}

TEST_F(ReplyMergerTest, ConditionalGroupIsAnsweredByThePartitionThatHoldsItsKeys) {
  const std::string read = kv::key_body(kv::KvOp::kRead, "key");
  AtomicHead head{};
  head.kind = static_cast<std::uint8_t>(SystemCommand::kAtomic);
  head.count = 1;
  make_conditional(head);
  AtomicPart part{};
  part.service = kStoreService;
  part.bytes = static_cast<std::uint32_t>(read.size());
  std::string group = kv::text(std::as_bytes(std::span{&head, 1})) +
                      kv::text(std::as_bytes(std::span{&part, 1})) + read;
  group.resize(padded(static_cast<std::uint32_t>(group.size())));

  // To the other partition the condition is foreign, so it fails there.
  std::vector<PartitionMap::Part> parts{{consensus::PartitionMask{1}, CommandStatus::kRefused, {}},
                                        {consensus::PartitionMask{2}, CommandStatus::kRefused, {}}};
  EXPECT_EQ(map_.merge(kSystemService, kv::bytes(group), parts).status, CommandStatus::kRefused);
  PartitionMap::Part& home = parts.at(map_.place(kStoreService, kv::bytes(read)));
  home.status = CommandStatus::kOk;
  home.bytes.resize(sizeof(ReplyEntry));
  const PartitionMap::Answer answer = map_.merge(kSystemService, kv::bytes(group), parts);
  EXPECT_EQ(answer.status, CommandStatus::kOk);
  EXPECT_EQ(answer.bytes.size(), sizeof(ReplyEntry));
}

TEST_F(ReplyMergerTest, ARefusalAtABorderKeepsItsExplanation) {
  const std::string text = "-CROSSSLOT why\r\n";
  const kv::Bytes why = kv::bytes(text);
  std::vector<PartitionMap::Part> parts{
      {consensus::PartitionMask{1}, CommandStatus::kOtherPartition, {}},
      {consensus::PartitionMask{2}, CommandStatus::kOtherPartition, {why.begin(), why.end()}}};
  const std::string read = kv::key_body(kv::KvOp::kRead, "key");
  EXPECT_EQ(map_.merge(kStoreService, kv::bytes(read), parts).bytes.size(), why.size());
  AtomicHead head{};
  head.kind = static_cast<std::uint8_t>(SystemCommand::kAtomic);
  parts[0].status = CommandStatus::kOk;
  EXPECT_EQ(map_.merge(kSystemService, std::as_bytes(std::span{&head, 1}), parts).bytes.size(),
            why.size());
}

}  // namespace
}  // namespace annulus::statemachine
