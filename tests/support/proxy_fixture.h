// The proxy before a real cluster: acceptors, replicas and both services over the in-process
// switch, time moved by hand, clients over TCP.
#pragma once

#include <arpa/inet.h>
#include <fcntl.h>
#include <gtest/gtest.h>
#include <netinet/tcp.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <memory>
#include <string>
#include <vector>

#include "proxy/proxy.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/execution/engine.h"
#include "tests/support/local_ring.h"
#include "tests/support/slow_stopwatch.h"

namespace annulus::proxy {

using support::LocalRing;

constexpr std::uint32_t kReplicas = LocalRing::kLearners;
constexpr std::uint32_t kThreadsMax = 3;

inline std::string encode(const std::vector<std::string>& command) {
  std::string text = "*" + std::to_string(command.size()) + "\r\n";
  for (const std::string& argument : command) {
    text += "$" + std::to_string(argument.size()) + "\r\n" + argument + "\r\n";
  }
  return text;
}

class Replica {
 public:
  /// It runs `service` instead of its own key-value store, if that is not null.
  Replica(std::uint32_t index, LocalRing& ring, statemachine::Service* service = nullptr)
      : local_reads(ring.configuration.learners[index].endpoint),
        kv_({.service = 1, .limit_bytes = 64u << 20}) {
    dataplane::Transport& transport = ring.fabric.transport(LocalRing::kAcceptors + index);
    consensus::LearnerNodeOptions network;
    network.identity = LocalRing::identity(LocalRing::kAcceptors + index);
    network.local_reads = &local_reads;
    network_ = std::make_unique<consensus::LearnerNode>(
        network, ring.configuration, transport,
        consensus::LearnerNode::Rings{deliveries_, replies_, proposals_});
    statemachine::EngineOptions options;
    options.node = network.identity.node;
    options.epoch = 1;
    options.stopwatch = stopwatch;
    options.local_reads = &local_reads;
    options.sessions = {.sessions_max = 1'024, .segment_bytes = 1u << 20, .segments_max = 64};
    options.replies.replica = static_cast<std::uint16_t>(index);
    options.replies.frame_bytes_max = transport.frame_bytes_max();
    engine_ = std::make_unique<statemachine::Engine>(
        options, std::vector<statemachine::Service*>{nullptr, service != nullptr ? service : &kv_},
        statemachine::Engine::Rings{deliveries_, replies_, proposals_});
  }
  void poll(Nanos now) {
    network_->poll(now, 64);
    engine_->poll(now, 64);
  }

  consensus::LocalReads local_reads;
  const std::shared_ptr<support::SlowStopwatch> stopwatch =
      std::make_shared<support::SlowStopwatch>();

 private:
  statemachine::kv::KvService kv_;
  dataplane::SpscRing<consensus::Delivery> deliveries_{1'024};
  consensus::ReplyRings replies_{1'024};
  dataplane::SpscRing<consensus::Proposal> proposals_{4};
  std::unique_ptr<consensus::LearnerNode> network_;
  std::unique_ptr<statemachine::Engine> engine_;
};

/// A client's socket, never blocking.
class Socket {
 public:
  explicit Socket(std::uint16_t port, int receive_buffer = 0)
      : descriptor_(socket(AF_INET, SOCK_STREAM, 0)) {
    if (receive_buffer > 0) {
      setsockopt(descriptor_, SOL_SOCKET, SO_RCVBUF, &receive_buffer, sizeof(receive_buffer));
    }
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    EXPECT_EQ(connect(descriptor_, reinterpret_cast<sockaddr*>(&address), sizeof(address)), 0);
    fcntl(descriptor_, F_SETFL, O_NONBLOCK);
  }
  Socket(const Socket&) = delete;
  Socket& operator=(const Socket&) = delete;
  ~Socket() { close(descriptor_); }

  void queue(const std::string& bytes) { unsent_ += bytes; }
  /// Sends what the kernel takes of what is queued.
  void send_some() {
    if (unsent_.empty()) return;
    const ssize_t sent = send(descriptor_, unsent_.data(), unsent_.size(), MSG_NOSIGNAL);
    if (sent > 0) unsent_.erase(0, static_cast<std::size_t>(sent));
  }
  /// The kernel acknowledges the next reply late, as it does for a client that is busy.
  void delay_acknowledgement() {
    const int off = 0;
    setsockopt(descriptor_, IPPROTO_TCP, TCP_QUICKACK, &off, sizeof(off));
  }
  void end_sending() { shutdown(descriptor_, SHUT_WR); }
  void receive_some() {
    char buffer[65'536];
    const ssize_t got = recv(descriptor_, buffer, sizeof(buffer), 0);
    if (got > 0) received.append(buffer, static_cast<std::size_t>(got));
    if (got == 0 || (got < 0 && errno != EAGAIN)) closed = true;
  }

  std::string received;
  bool closed = false;

 private:
  int descriptor_;
  std::string unsent_;
};

class ProxyTest : public testing::Test {
 protected:
  explicit ProxyTest(std::uint16_t level = consensus::kNewestLevel) : founding_level_(level) {
    for (std::uint32_t i = 0; i < kReplicas; ++i) {
      replicas_.push_back(std::make_unique<Replica>(i, ring_));
    }
    options_.port = 0;
    options_.clients_max = 64;
    options_.services = {.kv = 1};
  }
  ~ProxyTest() override {
    // Who holds values before who made them.
    ring_.acceptors.clear();
    replicas_.clear();
    ring_.fabric.clear();
  }

  /// Returns once the proxy is ready, unless the cluster is not alive.
  void start() {
    std::vector<ThreadClient> clients;
    for (std::uint32_t i = 0; i < threads_; ++i) {
      const statemachine::ClientOptions options{.cluster = LocalRing::kCluster,
                                                .reads = statemachine::Reads::kIndex,
                                                .local_replicas = {&replicas_.front()->local_reads},
                                                .admits_by_cost = true};
      clients.push_back({options, &ring_.fabric.transport(LocalRing::kProposer + i)});
    }
    auto proxy = Proxy::create(options_, clients, ring_.configuration);
    ASSERT_TRUE(proxy.ok()) << proxy.error().message;
    proxy_ = std::move(proxy).value();
    const auto is_ready = [this] { return proxy_->health() == Health::kReady; };
    ASSERT_TRUE(!alive_ || run_until({}, is_ready));
  }
  void turn(Nanos step = 10 * kMicrosecond) {
    now_ += step;
    if (alive_) {
      for (auto& acceptor : ring_.acceptors) acceptor->poll(now_, 64);
      for (auto& replica : replicas_) replica->poll(now_);
    }
    for (const auto& thread : proxy_->threads()) thread->poll(now_, 64);
  }
  /// Turns, with `sockets` sending and reading, until the condition holds.
  template <typename Condition>
  bool run_until(std::vector<Socket*> sockets, Condition condition, int turns = 200'000,
                 Nanos step = 10 * kMicrosecond) {
    for (; turns > 0; --turns) {
      for (Socket* each : sockets) {
        each->send_some();
        each->receive_some();
      }
      if (condition()) return true;
      turn(step);
    }
    return false;
  }
  /// What `bytes` are answered with; `wanted` only says how much to wait for.
  std::string ask(Socket& socket, const std::string& bytes, std::size_t wanted) {
    socket.received.clear();
    socket.queue(bytes);
    run_until({&socket}, [&] { return socket.received.size() >= wanted || socket.closed; });
    return socket.received;
  }
  void expect_answer(Socket& socket, const std::string& bytes, const std::string& wanted) {
    EXPECT_EQ(ask(socket, bytes, wanted.size()), wanted);
  }
  std::uint64_t count(ProxyCounter which) const { return proxy_->count(which); }
  std::uint32_t outstanding() const {
    std::uint32_t sum = 0;
    for (const auto& thread : proxy_->threads()) sum += thread->client().outstanding();
    return sum;
  }

  Nanos now_ = kSecond;
  bool alive_ = true;
  /// meson.build runs the tests a second time with several threads, which are polled in turn.
  std::uint32_t threads_ = std::getenv("ANNULUS_TEST_PROXY_THREADS") != nullptr ? kThreadsMax : 1;
  const std::uint16_t founding_level_;
  LocalRing ring_{
      {},
      consensus::Dissemination::kMulticast,
      {.coordinator = {.founding_versions = consensus::Versions::at_level(founding_level_)}},
      kThreadsMax};
  std::vector<std::unique_ptr<Replica>> replicas_;
  ProxyOptions options_;
  std::unique_ptr<Proxy> proxy_;
};

}  // namespace annulus::proxy
