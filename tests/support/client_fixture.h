// The client against the real thing: acceptors, learners, workers and the key-value service over
// the in-process switch, in both modes, with and without faults.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <cstring>
#include <deque>
#include <map>
#include <string>
#include <vector>

#include "consensus/stages/acceptor_node.h"
#include "consensus/stages/learner_node.h"
#include "dataplane/local/local_transport.h"
#include "services/kv/kv_codec.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/client.h"
#include "statemachine/execution/engine.h"
#include "tests/lossy_transport.h"
#include "tests/support/self_limited.h"
#include "tests/support/slow_stopwatch.h"
#include "tests/support/test_batches.h"

namespace annulus::statemachine {

using consensus::Endpoint;
using consensus::NodeId;
using tests::LossyTransport;

inline constexpr std::uint64_t kCluster = 31;
inline constexpr Endpoint kGroup{0xef000001, 4000};
inline constexpr Nanos kTurn = 10 * kMicrosecond;

inline Endpoint endpoint_of(std::uint32_t i) { return {0x0a000001 + i, 4000}; }

/// The number of workers of each replica. They differ so that clients are tested both with one
/// reply stream for a batch and with several.
inline constexpr std::array<std::uint32_t, 2> kWorkers{1, 3};

class PolledReplica {
 public:
  PolledReplica(std::uint16_t index, NodeId id, const consensus::Configuration& configuration,
                dataplane::Transport& transport, bool client_server, const SessionOptions& sessions)
      : local_reads(transport.endpoint()),
        kv_({.service = kKv, .limit_bytes = 64u << 20}),
        replies_(1'024, kWorkers[index]) {
    consensus::LearnerNodeOptions network;
    network.identity = {kCluster, 0, id, 1};
    network.client_server = client_server;
    network.local_reads = &local_reads;
    network_ = std::make_unique<consensus::LearnerNode>(
        network, configuration, transport,
        consensus::LearnerNode::Rings{deliveries_, replies_, proposals_});
    EngineOptions options;
    options.node = id;
    options.epoch = 1;
    options.sessions = sessions;
    options.stopwatch = stopwatch;
    options.local_reads = &local_reads;
    options.is_unreplicated = client_server;
    options.replies.replica = index;
    options.replies.frame_bytes_max = transport.frame_bytes_max();
    options.workers = kWorkers[index];
    options.session_idle = 30 * kSecond + index * kSecond;
    engine_ =
        std::make_unique<Engine>(options, std::vector<Service*>{nullptr, &kv_, nullptr, &limited_},
                                 Engine::Rings{deliveries_, replies_, proposals_});
    other_workers_ = engine_->other_workers();
  }
  void poll(Nanos now) {
    if (stopped) return;
    network_->poll(now, 64);
    engine_->poll(now, 64);
    for (dataplane::Stage* worker : other_workers_) worker->poll(now, 64);
  }
  Engine& engine() { return *engine_; }
  const SessionDirectory& sessions() { return engine_->state().engine.sessions; }
  bool stopped = false;
  const std::shared_ptr<support::SlowStopwatch> stopwatch =
      std::make_shared<support::SlowStopwatch>();
  consensus::LocalReads local_reads;

 private:
  kv::KvService kv_;
  OwnedSelfLimited limited_;
  dataplane::SpscRing<consensus::Delivery> deliveries_{1'024};
  consensus::ReplyRings replies_;
  dataplane::SpscRing<consensus::Proposal> proposals_{4};
  std::unique_ptr<consensus::LearnerNode> network_;
  std::unique_ptr<Engine> engine_;
  std::vector<dataplane::Stage*> other_workers_;
};

struct Ended {
  CommandStatus status;
  std::string reply;
  consensus::Instance stale_as_of{};
  consensus::Instance as_of{};
};

/// `client_server` is the test's parameter.
class ClientTest : public testing::TestWithParam<bool>, public CompletionSink {
 protected:
  explicit ClientTest(const SessionOptions& sessions = {.sessions_max = 1'024,
                                                        .segment_bytes = 1u << 20,
                                                        .segments_max = 64},
                      std::uint16_t level = consensus::kOldestServedLevel) {
    configuration_.group = kGroup;
    std::vector<Endpoint> endpoints;
    for (std::uint32_t i = 0; i < 6; ++i) endpoints.push_back(endpoint_of(i));
    for (std::uint32_t i = 0; i < 3; ++i) {
      configuration_.acceptors.push_back({NodeId{i + 1}, endpoints[i]});
    }
    for (std::uint32_t i = 3; i < 5; ++i) {
      configuration_.learners.push_back({NodeId{i + 1}, endpoints[i], consensus::kAllPartitions});
    }
    switch_ = std::make_unique<dataplane::LocalSwitch>(
        endpoints, dataplane::LocalOptions{.mtu = 1'500, .link_depth = 4'096});
    for (std::uint32_t i = 0; i < 5; ++i) EXPECT_TRUE(switch_->transport(i).join(kGroup).ok());
    for (std::uint32_t i = 0; i < 3; ++i) {
      consensus::AcceptorNodeOptions options;
      options.identity = {kCluster, 0, NodeId{i + 1}, 1};
      options.coordinate = i == 0;
      options.coordinator.founding_versions = consensus::Versions::at_level(level);
      acceptors_.push_back(std::make_unique<consensus::AcceptorNode>(options, configuration_,
                                                                     switch_->transport(i)));
    }
    for (std::uint16_t i = 0; i < 2; ++i) {
      replicas_.push_back(std::make_unique<PolledReplica>(
          i, NodeId{i + 4u}, configuration_, switch_->transport(i + 3u), GetParam(), sessions));
    }
    lossy_ = std::make_unique<LossyTransport>(switch_->transport(5), 5);
    options_.cluster = kCluster;
    options_.client_server = GetParam();
    auto routing = std::make_shared<RoutingServices>();
    routing->by_id.resize(kKv + 1);
    routing->by_id[kKv] = std::make_unique<kv::KvService>(kv::KvOptions{kKv, 1u << 20});
    options_.routing = std::move(routing);
    options_.retransmit_after = 2 * kMillisecond;
  }
  ~ClientTest() override {
    // In-process, nodes hold each other's values by reference: those that keep them go first.
    lossy_->clear();
    switch_->clear();
    acceptors_.clear();
    replicas_.clear();
    client_.reset();
  }

  void start(std::uint32_t window = 256, std::uint32_t reply_bytes = 64) {
    client_ = std::make_unique<Client>(options_, configuration_, *lossy_, *this);
    session_ = *client_->open_session(window, reply_bytes);
    ASSERT_TRUE(run_until([&] { return client_->session_ready(session_); }));
  }
  template <typename Condition>
  bool run_until(Condition condition, Nanos longest = 20 * kSecond) {
    for (const Nanos end = now_ + longest; now_ < end;) {
      if (condition()) return true;
      turn();
    }
    return condition();
  }
  void turn(bool with_client = true) {
    now_ += kTurn;
    for (std::size_t i = 0; i < acceptors_alive_; ++i) acceptors_[i]->poll(now_, 64);
    for (auto& replica : replicas_) replica->poll(now_);
    if (with_client) client_->poll(now_, 64);
  }
  void on_completions(std::span<const Completion> completions, Nanos) override {
    for (const Completion& c : completions) {
      EXPECT_FALSE(ended_.contains(c.tag)) << "completed twice";
      ended_[c.tag] = {c.status,
                       {reinterpret_cast<const char*>(c.reply.data()), c.reply.size()},
                       c.stale_as_of,
                       c.as_of};
      order_.push_back(c.tag);
    }
  }

  SubmitOutcome try_submit(const kv::KvRequest& request, std::uint64_t tag, Nanos deadline = 0) {
    std::span<std::byte> body;
    const std::uint8_t flags = kv::read_only(request.op) ? kReadOnly : 0;
    const auto outcome =
        client_->submit(session_, kKv, flags, kv::body_bytes(request), tag, now_, body, deadline);
    if (outcome == SubmitOutcome::kAccepted) kv::encode(request, body);
    return outcome;
  }
  std::uint64_t submit(const kv::KvRequest& request, Nanos deadline = 0) {
    const std::uint64_t tag = ++tag_;
    EXPECT_TRUE(
        run_until([&] { return try_submit(request, tag, deadline) == SubmitOutcome::kAccepted; }));
    return tag;
  }
  static kv::Bytes bytes(std::string_view text) { return std::as_bytes(std::span{text}); }
  std::uint64_t put(const std::string& key, const std::string& value) {
    return submit({.op = kv::KvOp::kPut, .key = bytes(key), .value = bytes(value)});
  }
  std::uint64_t read(const std::string& key) {
    return submit({.op = kv::KvOp::kRead, .key = bytes(key)});
  }
  std::uint64_t increment(const std::string& key) {
    return submit({.op = kv::KvOp::kIncrement, .key = bytes(key), .first = 1});
  }
  Ended end_of(std::uint64_t tag) {
    EXPECT_TRUE(run_until([&] { return ended_.contains(tag); }));
    return ended_[tag];
  }
  bool all_ended(Nanos longest = 20 * kSecond) {
    return run_until([&] { return client_->outstanding() == 0; }, longest);
  }
  std::uint64_t count(ClientCounter which) const { return client_->counters()[which].get(); }
  std::uint64_t count(consensus::ProposerCounter which) const {
    return client_->proposer_counters()[which].get();
  }
  void expect_replicas_equal() {
    if (GetParam()) return;
    StateHashes hashes[2];
    for (int i = 0; i < 1'000; ++i) turn();
    for (int i = 0; i < 2; ++i) {
      const auto ticket = replicas_[i]->engine().ask_state_hashes();
      ASSERT_TRUE(
          run_until([&] { return replicas_[i]->engine().state_hashes(ticket, hashes[i]); }));
      EXPECT_EQ(hashes[i].kept, hashes[i].recomputed);
    }
    EXPECT_EQ(hashes[0].recomputed, hashes[1].recomputed);
  }

  consensus::Configuration configuration_;
  std::unique_ptr<dataplane::LocalSwitch> switch_;
  std::vector<std::unique_ptr<consensus::AcceptorNode>> acceptors_;
  std::size_t acceptors_alive_ = 3;
  std::vector<std::unique_ptr<PolledReplica>> replicas_;
  std::unique_ptr<LossyTransport> lossy_;
  ClientOptions options_;
  std::unique_ptr<Client> client_;
  SessionHandle session_{};
  Nanos now_ = kSecond;
  std::uint64_t tag_ = 0;
  std::map<std::uint64_t, Ended> ended_;
  std::vector<std::uint64_t> order_;
};

}  // namespace annulus::statemachine
