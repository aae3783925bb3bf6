// Clusters whose state is divided among their replicas: commands that concern several partitions
// are one command, to whoever sends them and to whoever looks.
#include <gtest/gtest.h>

#include <atomic>
#include <cstring>
#include <map>
#include <string>
#include <thread>

#include "node/cluster.h"
#include "node/services.h"
#include "services/btree/btree_codec.h"
#include "services/kv/kv_codec.h"
#include "statemachine/execution/engine.h"

namespace annulus::tools {
namespace {

namespace btree = statemachine::btree;
namespace kv = statemachine::kv;
using statemachine::BlockingClient;
using statemachine::CommandStatus;

constexpr std::uint8_t kKv = 1;
constexpr std::uint8_t kBtree = 2;

kv::Bytes bytes(const std::string& text) { return std::as_bytes(std::span(text)); }

std::string text(std::span<const std::byte> bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

class Partitions : public ::testing::TestWithParam<std::uint32_t> {
 protected:
  void SetUp() override {
    ClusterOptions options;
    options.partitions = GetParam();
    options.replicas = 1;
    options.service_names = {{"kv", 64}, {"btree", 64}};
    for (std::uint32_t i = 1; i < options.partitions; ++i) {
      options.service_names[1].partitions_begin.push_back(i * kKeys / options.partitions);
    }
    options.services = service_factory(options.service_names);
    options.process.idle = "yield";
    auto made = Cluster::create(options);
    ASSERT_TRUE(made.ok()) << made.error().message;
    cluster_ = std::move(made).value();
    client_ = &cluster_->make_blocking_client();
    other_ = &cluster_->make_blocking_client();
    ASSERT_TRUE(cluster_->start().ok());
    while (options.partitions > 1 && divisions() < options.partitions) std::this_thread::yield();
  }

  /// Replicas begin with all partitions, and each lets go of the others' by one ordered command.
  std::uint64_t divisions() const {
    std::uint64_t sum = 0;
    for (const auto& group : cluster_->registry().groups()) {
      if (group.stage != "worker") continue;
      sum += group.values[static_cast<std::size_t>(statemachine::WorkerCounter::kDivisions)].get();
    }
    return sum;
  }

  template <typename Request>
  static BlockingClient::Reply call(BlockingClient& client, std::uint8_t service,
                                    const Request& request) {
    std::vector<std::byte> body(body_bytes(request));
    encode(request, body);
    const std::uint8_t flags = read_only(request.op) ? statemachine::kReadOnly : 0;
    auto reply = client.call(service, flags, body, kPatience);
    EXPECT_TRUE(reply.ok()) << reply.error().message;
    return reply.ok() ? std::move(reply).value() : BlockingClient::Reply{};
  }
  BlockingClient::Reply call(const kv::KvRequest& request) { return call(*client_, kKv, request); }
  BlockingClient::Reply call(const btree::BtreeRequest& request) {
    return call(*client_, kBtree, request);
  }

  static constexpr Nanos kPatience = 60 * kSecond;  // machines that test have other work, too
  static constexpr std::uint64_t kKeys = 10'000;
  std::unique_ptr<Cluster> cluster_;
  BlockingClient* client_ = nullptr;
  BlockingClient* other_ = nullptr;
};

TEST_P(Partitions, AreOneKeySpace) {
  std::vector<std::string> texts;
  for (int i = 0; i < 200; ++i) texts.push_back("key" + std::to_string(i));
  std::vector<kv::Bytes> pairs;
  std::vector<kv::Bytes> keys;
  for (const std::string& key : texts) {
    keys.push_back(bytes(key));
    pairs.insert(pairs.end(), {bytes(key), bytes(key)});
  }
  EXPECT_EQ(call(kv::KvRequest{.op = kv::KvOp::kPutMany, .items = pairs}).status,
            CommandStatus::kOk);
  for (const std::string& key : texts) {
    EXPECT_EQ(call({.op = kv::KvOp::kRead, .key = bytes(key)}).text(), key);
  }
  EXPECT_EQ(kv::decode_integer(call(kv::KvRequest{.op = kv::KvOp::kCount}).bytes), 200);
  EXPECT_EQ(kv::decode_integer(call(kv::KvRequest{.op = kv::KvOp::kCountExpiring}).bytes), 0);
  EXPECT_EQ(kv::decode_integer(call(kv::KvRequest{.op = kv::KvOp::kTime, .first = 7}).bytes), 7);

  const auto read = call(kv::KvRequest{.op = kv::KvOp::kReadMany, .items = keys});
  ASSERT_EQ(read.status, CommandStatus::kOk);
  kv::ReadManyReply values(read.bytes);
  for (const std::string& key : texts) {
    std::optional<kv::Bytes> value;
    ASSERT_TRUE(values.next(value) && value) << key;
    EXPECT_EQ(text(*value), key);
  }
  const auto removed =
      call(kv::KvRequest{.op = kv::KvOp::kRemoveMany, .items = std::span(keys).first(150)});
  EXPECT_EQ(kv::decode_integer(removed.bytes), 150);
  const auto listed = call(kv::KvRequest{.op = kv::KvOp::kScan, .last = kv::kAllKeys});
  kv::KeysReply left(listed.bytes);
  std::size_t count = 0;
  for (kv::Bytes key; left.next(key);) ++count;
  EXPECT_EQ(count, 50u);
  EXPECT_EQ(call(kv::KvRequest{.op = kv::KvOp::kClear}).status, CommandStatus::kOk);
  EXPECT_EQ(kv::decode_integer(call(kv::KvRequest{.op = kv::KvOp::kCount}).bytes), 0);
}

TEST_P(Partitions, AScanGoesFromOneToTheNext) {
  for (int i = 0; i < 300; ++i) {
    const std::string key = "key" + std::to_string(i);
    call({.op = kv::KvOp::kPut, .key = bytes(key), .value = bytes("v")});
  }
  std::map<std::string, int> seen;
  std::uint64_t at = 0;
  do {
    const auto reply = call(
        kv::KvRequest{.op = kv::KvOp::kScan, .first = static_cast<std::int64_t>(at), .last = 10});
    ASSERT_EQ(reply.status, CommandStatus::kOk);
    kv::KeysReply keys(reply.bytes);
    for (kv::Bytes key; keys.next(key);) ++seen[text(key)];
    at = keys.next();
  } while (at != 0);
  EXPECT_EQ(seen.size(), 300u);
}

TEST_P(Partitions, WhatDependsOnKeysOfSeveralIsRefusedWhole) {
  const std::string one = "1";
  const std::string two = "2";
  int refused = 0;
  for (int i = 0; i < 32; ++i) {
    const std::string a = "a" + std::to_string(i);
    const std::string b = "b" + std::to_string(i);
    const std::array items{bytes(a), bytes(one), bytes(b), bytes(two)};
    const auto reply =
        call(kv::KvRequest{.op = kv::KvOp::kPutMany, .flags = kv::kNotExists, .items = items});
    const std::array keys{bytes(a), bytes(b)};
    const auto found = call(kv::KvRequest{.op = kv::KvOp::kExist, .items = keys});
    const bool done = reply.status == CommandStatus::kOk;
    EXPECT_EQ(reply.status, done ? CommandStatus::kOk : CommandStatus::kOtherPartition);
    EXPECT_EQ(kv::decode_integer(found.bytes), done ? 2 : 0);
    refused += done ? 0 : 1;
  }
  EXPECT_EQ(refused > 0, GetParam() > 1);
  for (int i = 0; i < 32; ++i) {  // but for keys that are kept together
    const std::string a = "a{" + std::to_string(i) + "}";
    const std::string b = "{" + std::to_string(i) + "}b";
    const std::array items{bytes(a), bytes(one), bytes(b), bytes(two)};
    EXPECT_EQ(call(kv::KvRequest{.op = kv::KvOp::kPutMany, .flags = kv::kNotExists, .items = items})
                  .status,
              CommandStatus::kOk);
  }
}

/// One client writes each key after the one before it. Whoever sees a key of some range sees all
/// before it, too: ranges are of one place in the order, whatever partitions they lie in.
TEST_P(Partitions, ARangeOverAllIsOfOneInstance) {
  std::atomic<bool> ended{false};
  std::thread writer([&] {
    // From partition to partition, so that each neighbour in time is elsewhere.
    for (std::uint64_t i = 0; i < 1'000; ++i) {
      const std::uint64_t key = i % 4 * (kKeys / 4) + i / 4;
      const auto reply =
          call(*other_, kBtree,
               btree::BtreeRequest{
                   .op = btree::BtreeOp::kInsert, .key = key, .value = bytes(std::to_string(i))});
      EXPECT_EQ(reply.status, CommandStatus::kOk);
    }
    ended = true;
  });
  std::size_t most = 0;
  for (bool last = false; !last;) {
    last = ended;
    const auto reply = call(btree::BtreeRequest{.op = btree::BtreeOp::kRange, .last = kKeys});
    ASSERT_EQ(reply.status, CommandStatus::kOk);
    btree::RangeReply entries(reply.bytes);
    std::vector<bool> there(1'000);
    std::uint64_t key = 0;
    std::size_t count = 0;
    for (btree::Bytes value; entries.next(key, value); ++count) {
      there[key % (kKeys / 4) * 4 + key / (kKeys / 4)] = true;
    }
    const auto first_missing = std::ranges::find(there, false) - there.begin();
    ASSERT_EQ(static_cast<std::size_t>(first_missing), count) << "one is there before another";
    ASSERT_GE(count, most);
    most = count;
  }
  writer.join();
  EXPECT_EQ(most, 1'000u);
}

INSTANTIATE_TEST_SUITE_P(Counts, Partitions, ::testing::Values(1, 2, 4));

}  // namespace
}  // namespace annulus::tools
