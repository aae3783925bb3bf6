// Two replicas that are fed the same order, with one session open.
#pragma once

#include <gtest/gtest.h>

#include <array>
#include <string>
#include <vector>

#include "tests/support/engine_replica.h"

namespace annulus::statemachine {

inline void PrintTo(const Answer& answer, std::ostream* out) {
  *out << to_string(answer.status) << " " << testing::PrintToString(answer.bytes.substr(0, 64));
}

class EngineFixture : public ::testing::Test {
 protected:
  /// With `indexed` the session is ordered, and every batch that can have an index has one.
  explicit EngineFixture(const ReplicaOptions& options = {}, bool indexed = false)
      : options_(options), indexed_(indexed), first_(0, options), second_(1, options) {
    session_ = open(64, 64, indexed);
  }

  Bytes batch(const std::vector<TestCommand>& commands, std::uint64_t sequence,
              std::uint16_t replier = 0) const {
    Bytes bytes = plain_batch(commands, sequence, replier);
    return indexed_ ? with_index(std::move(bytes)) : bytes;
  }

  /// Both replicas execute a batch that was made for `sequence_ + 1`, which is returned.
  std::uint64_t decide_bytes(const Bytes& bytes) {
    ++sequence_;
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push(bytes, value_id(sequence_), instance_);
      replica->poll();
    }
    return sequence_;
  }
  std::uint64_t decide(const std::vector<TestCommand>& commands, std::uint16_t replier = 0) {
    return decide_bytes(batch(commands, sequence_ + 1, replier));
  }
  /// Gives one replica a query or reads.
  void deliver(Replica& replica, DeliveryKind kind, const std::vector<TestCommand>& commands,
               std::uint64_t sequence) {
    replica.push(batch(commands, sequence), value_id(sequence), 0, kind);
    replica.poll();
  }
  Answer answer_to(const TestCommand& command) { return first_.answer(decide({command})); }
  CommandStatus status_of(const TestCommand& command) { return answer_to(command).status; }

  std::uint64_t open(std::uint32_t window = 64, std::uint16_t reply_bytes = 64,
                     bool ordered = false) {
    const Answer answer =
        answer_to({0, ++opened_, open_body(window, reply_bytes, ordered), kSystemService});
    EXPECT_EQ(answer.status, CommandStatus::kOk);
    return static_cast<std::uint64_t>(kv::decode_integer(kv::bytes(answer.bytes)));
  }
  TestCommand put(std::uint64_t sequence, const std::string& key, const std::string& value) const {
    return {session_, sequence, kv_body(kv::KvOp::kPut, key, value)};
  }
  TestCommand increment(std::uint64_t sequence, const std::string& key) const {
    return {session_, sequence, kv_body(kv::KvOp::kIncrement, key, "", 1)};
  }
  TestCommand read(const std::string& key) const {
    return {session_, 1, kv_body(kv::KvOp::kRead, key), kKv, kReadOnly};
  }
  std::string value_of(const std::string& key) { return answer_to(read(key)).bytes; }

  static void expect_same_state(Replica& one, Replica& other) {
    const StateHashes a = one.hashes();
    const StateHashes b = other.hashes();
    EXPECT_EQ(a.recomputed, b.recomputed);
    EXPECT_EQ(a.kept, a.recomputed);
    EXPECT_EQ(b.kept, b.recomputed);
  }
  void expect_same_state() { expect_same_state(first_, second_); }

  const ReplicaOptions options_;
  const bool indexed_;
  Replica first_;
  Replica second_;
  std::uint64_t sequence_ = 0;  // of the last value
  std::uint64_t instance_ = 0;
  std::uint64_t opened_ = 0;
  std::uint64_t session_ = 0;
};

struct EngineSetup {
  bool indexed = false;
  std::uint32_t workers = 1;
  const char* execution = "ranges";
};
inline void PrintTo(const EngineSetup& setup, std::ostream* out) {
  *out << (setup.indexed ? "indexed_" : "plain_") << setup.execution << "_" << setup.workers;
}
inline constexpr std::array<EngineSetup, 6> kEngineSetups{{
    {false, 1},
    {true, 1},
    {false, 3},
    {true, 3},
    {true, 3, "graph"},
    {true, 3, "bitmap"},
}};

/// For rules that hold in each of the kEngineSetups.
class EachSetupFixture : public testing::WithParamInterface<EngineSetup>, public EngineFixture {
 protected:
  explicit EachSetupFixture(ReplicaOptions options = {})
      : EngineFixture(with_setup(std::move(options)), GetParam().indexed) {}

 private:
  static ReplicaOptions with_setup(ReplicaOptions options) {
    options.workers = GetParam().workers;
    options.execution = GetParam().execution;
    return options;
  }
};

#define INSTANTIATE_FOR_EACH_SETUP(suite)                                \
  INSTANTIATE_TEST_SUITE_P(All, suite, testing::ValuesIn(kEngineSetups), \
                           testing::PrintToStringParamName())

}  // namespace annulus::statemachine
