#include "perf/bench/harness/lone_replica.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <memory>
#include <thread>
#include <utility>

#include "dataplane/core_loop.h"
#include "dataplane/core_map.h"

namespace annulus::bench {

using consensus::Delivery;
using consensus::Instance;
using consensus::NodeId;
using dataplane::Stage;

namespace {

constexpr std::uint32_t kSessions = 64;
constexpr std::uint32_t kWindow = 1'024;
constexpr std::uint32_t kReplyFramesOfWorker = 1'024;
constexpr std::uint32_t kDeliveriesPerTurn = 32;

statemachine::EngineOptions engine_options(std::uint32_t workers, const std::string& execution) {
  statemachine::EngineOptions options;
  options.node = NodeId{1};
  options.replies.frame_bytes_max = 9'000;
  options.session_idle = 3'600 * kSecond;
  options.workers = workers;
  options.execution = execution;
  return options;
}

}  // namespace

/// Takes the learner's place for one pass, on the first worker's core.
class LoneReplica::Feeder final : public Stage {
 public:
  Feeder(LoneReplica& replica, Order order) : replica_(replica), order_(order) {}

  dataplane::PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
    if (begun_ == 0) begun_ = now;
    const std::size_t before = order_.size();
    replica_.deliver(order_, now);
    const bool replied = replica_.tally_.take();
    if (order_.empty() && replica_.engine_.executed() == replica_.delivered_ &&
        ended_.load(std::memory_order_relaxed) == 0) {
      ended_.store(now, std::memory_order_release);  // pairs with nanos()
    }
    return {replied || order_.size() < before ? 1U : 0U, now};
  }
  const char* name() const override { return "learner"; }

  /// Any thread: how long the pass took, or 0 while it lasts.
  Nanos nanos() const {
    const Nanos ended = ended_.load(std::memory_order_acquire);
    return ended == 0 ? 0 : std::max<Nanos>(ended - begun_, 1);
  }

 private:
  LoneReplica& replica_;
  Order order_;  // what is still to be delivered
  Nanos begun_ = 0;
  std::atomic<Nanos> ended_{0};
};

LoneReplica::LoneReplica(const std::vector<statemachine::Service*>& services, std::uint32_t workers,
                         const std::string& execution)
    : replies_(kReplyFramesOfWorker, workers),
      engine_(engine_options(workers, execution), services, {deliveries_, replies_, proposals_}),
      tally_(replies_, workers),
      workers_(engine_.other_workers()),
      sessions_(kSessions) {
  workers_.insert(workers_.begin(), &engine_);
  const statemachine::OpenSession request{
      .kind = static_cast<std::uint8_t>(statemachine::SystemCommand::kOpenSession),
      .ordered = 1,
      .reply_bytes = 8,
      .window = kWindow};
  statemachine::SessionDirectory& directory = engine_.state().engine.sessions;
  for (std::uint32_t i = 0; i < kSessions; ++i) {
    const auto opened = directory.open({NodeId{1}, 1, i + 1U}, request, Instance{1}, sessions_[i]);
    CHECK(opened == statemachine::CommandStatus::kOk);
  }
}

/// Moves batches from the front of `order` to the engine, as far as it has room.
void LoneReplica::deliver(Order& order, Nanos now) {
  for (; !order.empty() && !deliveries_.full(); order = order.subspan(1)) {
    Delivery delivery = order.front();
    delivery.received = now;
    delivered_ = delivery.instance;
    deliveries_.push(std::move(delivery));
  }
}

double LoneReplica::execute_on_cores(Order order) {
  Feeder feeder(*this, order);
  const std::vector<std::uint32_t> cpus = dataplane::this_host().cpus;
  std::vector<std::unique_ptr<dataplane::CoreLoop>> loops;
  std::vector<std::thread> threads;
  // The feeder starts the clock, so its core is the last to start.
  for (std::size_t worker = workers_.size(); worker-- > 0;) {
    std::vector<Stage*> stages{workers_[worker]};
    if (worker == 0) stages.insert(stages.begin(), &feeder);
    const dataplane::LoopOptions options{.idle = dataplane::IdlePolicy::kSpin};
    loops.push_back(std::make_unique<dataplane::CoreLoop>(stages, options, clock_));
    threads.emplace_back([loop = loops.back().get(), cpu = cpus[worker % cpus.size()]] {
      (void)dataplane::pin_this_thread(cpu);
      loop->run();
    });
  }
  while (feeder.nanos() == 0) std::this_thread::sleep_for(std::chrono::milliseconds(1));
  for (auto& loop : loops) loop->stop();
  for (std::thread& thread : threads) thread.join();
  execute_in_turn({});  // takes the last replies
  return static_cast<double>(feeder.nanos());
}

std::vector<double> LoneReplica::execute_in_turn(Order order) {
  std::vector<double> nanos(workers_.size());
  const double cycles_per_nano = dataplane::TscClock::cycles_per_nano();
  for (bool is_busy = true; is_busy;) {
    const Nanos now = clock_.now();
    deliver(order, now);
    is_busy = tally_.take() || engine_.executed() != delivered_;
    for (std::size_t worker = 0; worker < workers_.size(); ++worker) {
      const std::uint64_t begun = dataplane::cycles_now();
      if (workers_[worker]->poll(now, kDeliveriesPerTurn).work == 0) continue;
      nanos[worker] += static_cast<double>(dataplane::cycles_now() - begun) / cycles_per_nano;
    }
    is_busy = tally_.take() || is_busy;
  }
  return nanos;
}

statemachine::StateHashes LoneReplica::hashes() {
  const std::uint64_t ticket = engine_.ask_state_hashes();
  statemachine::StateHashes hashes;
  while (!engine_.state_hashes(ticket, hashes)) engine_.poll(clock_.now(), 1);
  return hashes;
}

bool LoneReplica::agrees_with(LoneReplica& other) {
  const ReplySums& sums = tally_.sums();
  if (sums != other.tally_.sums() || sums.read == 0 || sums.failed != 0) return false;
  const std::array both{hashes(), other.hashes()};
  return both[0].executed == both[1].executed && agree(both);
}

}  // namespace annulus::bench
