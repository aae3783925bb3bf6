// Runs background jobs of a proxy against a real cluster in memory, without sockets and without a
// ProxyThread. A test makes its jobs from the members of JobTest, and lists them in a JobList.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "proxy/cluster/job_list.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/connections/connection_table.h"
#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {

class JobTest : public testing::Test, private statemachine::CompletionSink {
 protected:
  JobTest() {
    for (std::uint32_t i = 0; i < kReplicas; ++i) {
      replicas_.push_back(std::make_unique<Replica>(i, ring_));
    }
    shared_.cluster_settings = std::make_shared<const ClusterSettings>();
    CHECK(connections_.open().ok());
    state_.health = Health::kReady;
  }
  ~JobTest() override {
    // The acceptors and replicas hold values that belong to the client.
    ring_.acceptors.clear();
    replicas_.clear();
    ring_.fabric.clear();
  }

  /// Runs turns until the condition holds. Returns false if it has not held for `time`.
  template <typename Jobs, typename Condition>
  bool run_until(Jobs& jobs, const Condition& condition, Nanos time = kSecond / 2) {
    for (const Nanos end = now_ + time; !condition(); turn(jobs)) {
      if (now_ >= end) return false;
    }
    return true;
  }
  template <typename Jobs>
  void run_for(Jobs& jobs, Nanos time) {
    for (const Nanos end = now_ + time; now_ < end;) turn(jobs);
  }

  Nanos now_ = kSecond;
  bool is_cluster_running_ = true;
  std::size_t answers_ = 0;  // that the jobs have got
  LocalRing ring_{{}, consensus::Dissemination::kMulticast, acceptor_options()};
  std::vector<std::unique_ptr<Replica>> replicas_;
  SharedState shared_{.options = {.clients_max = 1, .sessions = 1, .services = {.kv = 1}}};
  ThreadState state_{shared_};
  statemachine::Client client_{client_options(), ring_.configuration,
                               ring_.fabric.transport(LocalRing::kProposer), *this};
  SessionPool sessions_{state_, client_};
  PerThread<ConnectionTable> tables_;
  ConnectionTable connections_{state_, tables_};

 private:
  static consensus::AcceptorNodeOptions acceptor_options() {
    consensus::AcceptorNodeOptions options;
    options.coordinator.founding_versions =
        consensus::Versions::at_level(consensus::kOldestServedLevel);
    return options;
  }
  statemachine::ClientOptions client_options() const {
    statemachine::ClientOptions options{.cluster = LocalRing::kCluster};
    options.session_window_max = state_.options.session_window;
    options.streams = state_.options.stream(OwnStream::kCount);
    options.reorders_reads = true;
    return options;
  }

  template <typename Jobs>
  void turn(Jobs& jobs) {
    now_ += 250 * kMicrosecond;
    if (is_cluster_running_) {
      for (auto& acceptor : ring_.acceptors) acceptor->poll(now_, 64);
      for (auto& replica : replicas_) replica->poll(now_);
    }
    sessions_.maintain(now_);
    jobs.template poll<TurnPhase::kBeforeCommands>(now_);
    jobs.template poll<TurnPhase::kAfterCommands>(now_);
    on_answer_ = [&](const statemachine::Completion& answer) { jobs.on_answer(answer, now_); };
    on_hint_ = [&](std::uint64_t topic) { jobs.on_hint(topic, now_); };
    client_.poll(now_, 64);
    jobs.template poll<TurnPhase::kAfterAnswers>(now_);
  }
  void on_completions(std::span<const statemachine::Completion> completions, Nanos) override {
    answers_ += completions.size();
    for (const statemachine::Completion& completion : completions) on_answer_(completion);
  }
  void on_hints(std::span<const std::uint64_t> topics, Nanos) override {
    for (const std::uint64_t topic : topics) on_hint_(topic);
  }

  std::function<void(const statemachine::Completion&)> on_answer_;
  std::function<void(std::uint64_t)> on_hint_;
};

}  // namespace annulus::proxy
