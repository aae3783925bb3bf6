#include "perf/bench/lone_replica.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <thread>
#include <utility>

#include "dataplane/core_loop.h"
#include "dataplane/core_map.h"
#include "perf/bench/load.h"

namespace annulus::bench {

using consensus::Delivery;
using consensus::Instance;
using consensus::NodeId;
using dataplane::Stage;
using statemachine::Worker;

namespace {
constexpr std::uint32_t kSessions = 64;
constexpr std::uint32_t kWindow = 1'024;
constexpr std::uint64_t kLimitBytes = std::uint64_t{4} << 30;

}  // namespace

/// Where the replica's learner would be, on the first worker's core.
class LoneReplica::Learner final : public Stage {
 public:
  explicit Learner(LoneReplica& replica) : replica_(replica) {}

  void begin(std::span<const Delivery> order) {
    order_ = order;
    begun_ = 0;
    ended_.store(0, std::memory_order_relaxed);
  }
  dataplane::PollResult poll(Nanos now, std::uint32_t) override {
    if (begun_ == 0) begun_ = now;
    const std::size_t before = order_.size();
    while (!order_.empty() && !replica_.deliveries_.full()) {
      Delivery delivery = order_.front();
      delivery.received = now;
      last_ = delivery.instance;
      replica_.deliveries_.push(std::move(delivery));
      order_ = order_.subspan(1);
    }
    const bool replied = take_replies();
    if (order_.empty() && replica_.worker_.executed() == last_ &&
        ended_.load(std::memory_order_relaxed) == 0) {
      ended_.store(now, std::memory_order_release);  // pairs with nanos()
    }
    return {replied || order_.size() < before ? 1u : 0u, now};
  }
  const char* name() const override { return "learner"; }

  /// Any thread: how long the pass took; 0 while it lasts.
  Nanos nanos() const {
    const Nanos ended = ended_.load(std::memory_order_acquire);
    return ended == 0 ? 0 : std::max<Nanos>(ended - begun_, 1);
  }

  bool take_replies() {
    const std::uint64_t before = reply_bytes_;
    while (const consensus::ReplyFrame* frame = replica_.replies_.front()) {
      reply_bytes_ += frame->payload.size();
      replica_.replies_.pop();
    }
    return reply_bytes_ != before;
  }
  std::uint64_t reply_bytes() const { return reply_bytes_; }

 private:
  LoneReplica& replica_;
  std::span<const Delivery> order_;  // what is to be handed over
  Instance last_{};
  Nanos begun_ = 0;
  std::atomic<Nanos> ended_{0};
  std::uint64_t reply_bytes_ = 0;
};

LoneReplica::LoneReplica(std::uint32_t workers, const std::string& execution)
    : kv_({.service = static_cast<std::uint8_t>(ServiceKind::kKv), .limit_bytes = kLimitBytes}),
      btree_(
          {.service = static_cast<std::uint8_t>(ServiceKind::kBtree), .limit_bytes = kLimitBytes}),
      worker_(options(workers, execution), {nullptr, &timed_kv_, &timed_btree_},
              Worker::Rings{deliveries_, replies_, proposals_}),
      learner_(std::make_unique<Learner>(*this)),
      sessions_(kSessions) {
  for (std::uint32_t i = 0; i < kSessions; ++i) {
    const auto opened =
        worker_.sessions().open({NodeId{1}, 1, i + 1u}, kWindow, 8, Instance{1}, sessions_[i]);
    CHECK(opened == statemachine::CommandStatus::kOk);
  }
  worker_.sessions().end_batch();
}

LoneReplica::~LoneReplica() = default;

statemachine::WorkerOptions LoneReplica::options(std::uint32_t workers,
                                                 const std::string& execution) {
  statemachine::WorkerOptions options;
  options.node = NodeId{1};
  options.replies.frame_bytes_max = 9'000;
  options.session_idle = 3'600 * kSecond;
  options.workers = workers;
  options.execution = execution;
  options.values_waiting = 0;  // spreads always, also where one worker is faster
  return options;
}

LoneReplica::Pass LoneReplica::execute(std::span<const Delivery> order) {
  std::vector<std::vector<Stage*>> cores{{learner_.get(), &worker_}};
  for (Stage* executor : worker_.executors()) cores.push_back({executor});
  const auto cycles = [&] {
    std::uint64_t service = 0;
    for (std::uint32_t i = 0; i < cores.size(); ++i) service += service_cycles(i);
    const auto& counters = worker_.stage_counters();
    const std::uint64_t first = counters[dataplane::StageCounter::kUsefulCycles].get();
    return std::pair(service, first - service_cycles(0));
  };
  const auto before = cycles();
  learner_->begin(order);
  run(cores);
  const auto after = cycles();
  const double per_nano = dataplane::TscClock::cycles_per_nano();
  return {.nanos = static_cast<double>(learner_->nanos()),
          .service_nanos = static_cast<double>(after.first - before.first) / per_nano,
          .first_nanos = static_cast<double>(after.second - before.second) / per_nano};
}

/// Each on a CPU of its own, which it does not leave to others.
void LoneReplica::run(const std::vector<std::vector<Stage*>>& cores) {
  const std::vector<std::uint32_t> cpus = dataplane::this_host().cpus;
  std::vector<std::unique_ptr<dataplane::CoreLoop>> loops;
  std::vector<std::thread> threads;
  for (std::size_t i = 0; i < cores.size(); ++i) {
    const dataplane::LoopOptions options{.idle = dataplane::IdlePolicy::kSpin};
    loops.push_back(std::make_unique<dataplane::CoreLoop>(cores[i], options, clock_));
    threads.emplace_back([loop = loops.back().get(), cpu = cpus[i % cpus.size()]] {
      (void)dataplane::pin_this_thread(cpu);
      loop->run();
    });
  }
  while (learner_->nanos() == 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  for (auto& loop : loops) loop->stop();
  for (std::thread& thread : threads) thread.join();
}

statemachine::StateHashes LoneReplica::hashes() {
  const std::uint64_t ticket = worker_.ask_state_hashes();
  statemachine::StateHashes hashes;
  while (!worker_.state_hashes(ticket, hashes)) worker_.poll(clock_.now(), 1);
  do {
    worker_.poll(clock_.now(), 1);
  } while (learner_->take_replies());
  return hashes;
}

std::uint64_t LoneReplica::reply_bytes() const { return learner_->reply_bytes(); }

}  // namespace annulus::bench
