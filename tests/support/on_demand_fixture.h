// A replica that starts from what another one has written to disk, and is fed the same order as two
// others.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "statemachine/on_demand.h"
#include "tests/support/worker_fixture.h"

namespace annulus::statemachine {

using Standing = consensus::StateExchange::Standing;
using consensus::StatePart;
using Phase = consensus::PartExchange::Phase;

/// Segments that are there once the test says so.
class HeldSegments final : public StoredSegments {
 public:
  explicit HeldSegments(std::uint64_t& released) : released_(released) {}
  void add(const StatePart& part, std::span<const std::byte> bytes) {
    const auto size = static_cast<std::uint32_t>(bytes.size());
    list_.push_back({part.service, part.key_class, size, part.position});
    segments_.emplace_back(bytes.begin(), bytes.end());
  }
  void set_answered(Instance answered) { answered_ = answered; }
  void damage() { damaged_ = true; }

  const std::string& name() const override { return name_; }
  std::span<const Segment> list() const override { return list_; }
  Instance answered() const override { return answered_; }
  bool begin(std::uint32_t index) override {
    if (begun_.size() == 2) return false;
    begun_.push_back(index);
    return true;
  }
  Reading front(std::span<const std::byte>& bytes) override {
    if (released_ == 0) return Reading::kUnderWay;
    bytes = segments_[begun_.front()];
    return damaged_ ? Reading::kDamaged : Reading::kHere;
  }
  std::string damage() const override { return "the test says so"; }
  void pop() override {
    begun_.erase(begun_.begin());
    --released_;
  }

 private:
  std::uint64_t& released_;
  const std::string name_ = "memory";
  Instance answered_{};
  bool damaged_ = false;
  std::vector<Segment> list_;
  std::vector<Bytes> segments_;
  std::vector<std::uint32_t> begun_;
};

class WorkerOnDemandTest : public WorkerFixture {
 protected:
  explicit WorkerOnDemandTest(const ReplicaOptions& options = {})
      : WorkerFixture(options), started_(0, options) {}

  static constexpr std::uint64_t kAll = 1'000'000;

  /// Has the first replica write its state to disk. `meanwhile` is called after each part. False:
  /// it was given up.
  bool save(
      const std::function<void()>& meanwhile = [] {}, bool still = false) {
    consensus::PartExchange& parts = first_.exchange_.parts();
    saved_.clear();
    parts.begin(still);
    EXPECT_TRUE(first_.deliveries_.push({DeliveryKind::kSaveState, Instance{instance_}}));
    for (bool last = false; !last; meanwhile()) {
      while (parts.phase() == Phase::kWanted) {
        first_.worker().poll(0, 8);
        first_.take_replies();
      }
      if (parts.phase() == Phase::kGivenUp) {
        parts.pass(Phase::kIdle);
        return false;
      }
      const std::byte* const copy = parts.memory().data();
      saved_.push_back({parts.part(), {copy, copy + parts.image().bytes}});
      last = parts.part().last;
      parts.pass(last ? Phase::kIdle : Phase::kWanted);
    }
    return true;
  }
  /// A third replica starts with that, most of it still on disk, and executes what came after it.
  void start_saved() {
    auto held = std::make_unique<HeldSegments>(released_);
    held_ = held.get();
    const auto sink = started_.worker().sink();
    sink->begin();
    for (const auto& [part, copy] : saved_) {
      if (copy.empty()) held->add(part, {});
      for (std::uint64_t at = 0; at < copy.size();) {
        const auto& head = *reinterpret_cast<const ImageSegment*>(copy.data() + at);
        const std::span<const std::byte> bytes{copy.data() + at + sizeof head, head.bytes.get()};
        if (part.kind == StatePart::Kind::kFirst) {
          ASSERT_TRUE(sink->add(head.service, bytes));
        }
        if (part.kind == StatePart::Kind::kClass) held->add(part, bytes);
        if (part.kind == StatePart::Kind::kAnswers) {
          ASSERT_TRUE(sink->add_answers(head.service, bytes));
        }
        at += sizeof head + padded(head.bytes);
      }
    }
    ASSERT_TRUE(sink->end());
    const Instance first = saved_.front().first.position;
    held->set_answered(saved_.back().first.position);
    started_.worker().restored(first);
    if (!held->list().empty()) started_.worker().restore(std::move(held), *mode_);
    recall();
    for (std::uint64_t i = raw(started_.worker().executed()); i < instance_; ++i) {
      while (started_.deliveries_.size() > 30) give_some();
      started_.push(decided_[i], id(i + 1), i + 1);
      turns(3);
    }
  }
  void start() {
    ASSERT_TRUE(save());
    start_saved();
  }
  std::uint64_t missing() { return started_.count(WorkerCounter::kClassesMissing); }
  /// All three execute it, and both of the others answer.
  std::uint64_t order(const std::vector<TestCommand>& commands) {
    const std::uint64_t value = decide(commands, kAnyReplica);
    started_.push(batch(commands, value, kAnyReplica), id(value), instance_);
    turns(20);
    return value;
  }
  /// Replica::poll() goes on until nothing is to be done, which may be never here.
  void turns(int count) {
    for (; count > 0; --count) {
      started_.worker().poll(0, 8);
      started_.take_replies();
      serve();
    }
  }
  /// Between its state and its first turn.
  virtual void recall() {}
  /// Of what it waits for.
  virtual void give_some() { release(1); }
  /// After each of its turns.
  virtual void serve() {}
  void release(std::uint64_t segments) {
    released_ = segments;
    turns(10'000);
  }
  void expect_answered(std::uint64_t value, std::uint32_t command = 0) {
    ASSERT_TRUE(started_.answers.contains({value, command})) << "value " << value;
    EXPECT_EQ((started_.answers[{value, command}]), (first_.answers[{value, command}]));
  }
  void expect_state_of_the_others() {
    const auto ticket = started_.worker().ask_state_hashes();
    turns(3);
    StateHashes hashes;
    ASSERT_TRUE(started_.worker().state_hashes(ticket, hashes));
    EXPECT_EQ(hashes.recomputed, first_.hashes().recomputed);
    EXPECT_EQ(hashes.kept, hashes.recomputed);
  }
  /// By a client that has had the answers to all before.
  TestCommand put(std::uint64_t sequence, const std::string& key, const std::string& value) {
    TestCommand command = WorkerFixture::put(sequence, key, value);
    command.acked_below = sequence > 30 ? sequence - 30 : 1;
    return command;
  }
  void fill(int keys) {
    for (int i = 0; i < keys; ++i) decide({put(++last_, "key" + std::to_string(i), "old")});
  }
  TestCommand time(std::int64_t now) {
    return {session_, ++last_, kv_body(kv::KvOp::kTime, "", "", now)};
  }
  /// Written at a time, and there for so long.
  TestCommand timed(const std::string& key, std::int64_t now, std::int64_t left) {
    kv::KvRequest request{.op = kv::KvOp::kPutTimed, .first = now, .last = left};
    const std::string value = "v";
    request.key = std::as_bytes(std::span{key});
    request.value = std::as_bytes(std::span{value});
    Bytes body(kv::body_bytes(request));
    kv::encode(request, body);
    return {session_, ++last_, body};
  }
  TestCommand many(kv::KvOp op, const std::vector<std::string>& items, std::uint64_t sequence) {
    kv::KvRequest request{.op = op};
    std::vector<std::span<const std::byte>> spans;
    for (const std::string& item : items) spans.push_back(std::as_bytes(std::span{item}));
    request.items = spans;
    Bytes body(kv::body_bytes(request));
    kv::encode(request, body);
    const bool reads = kv::read_only(op);
    return {session_, sequence, body, kKv, static_cast<std::uint8_t>(reads ? kReadOnly : 0)};
  }

  std::vector<std::pair<StatePart, Bytes>> saved_;
  Replica started_;
  HeldSegments* held_ = nullptr;
  std::uint64_t released_ = 0;
  std::uint64_t last_ = 0;  // sequence
  const RecoveryMode* mode_ = &kRecoveryModes[0];
};

}  // namespace annulus::statemachine
