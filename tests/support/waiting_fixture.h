// A proxy before a cluster at the newest level, with helpers for clients that wait for a reply.
#pragma once

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {

class WaitingTest : public ProxyTest {
 protected:
  explicit WaitingTest(std::uint16_t level = consensus::kNewestLevel) : ProxyTest(level) {}

  void SetUp() override {
    start();
    admin_ = &connect();
    ASSERT_EQ(call(*admin_, "LLEN none"), ":0\r\n");
    if (threads_ == 1) return;
    // Each further thread must have read the settings too, before a test stops it.
    while (sockets_.size() < threads_) ASSERT_EQ(call(connect(), "LLEN none"), ":0\r\n");
    sockets_.resize(1);
    pass(5 * kMillisecond);
  }
  void TearDown() override {
    if (stopped_ != nullptr) replicas_.push_back(std::move(stopped_));
  }

  Socket& connect(int receive_buffer = 0) {
    return *sockets_.emplace_back(std::make_unique<Socket>(proxy_->port(), receive_buffer));
  }
  void hang_up(const Socket& socket) {
    std::erase_if(sockets_, [&](const auto& each) { return each.get() == &socket; });
  }
  std::string call(Socket& socket, const std::string& line) {
    const std::string end = "$3\r\nend\r\n";
    socket.received.clear();
    socket.queue(line + "\r\nECHO end\r\n");
    EXPECT_TRUE(run_until({&socket}, [&] { return socket.received.ends_with(end); })) << line;
    const std::string reply = std::exchange(socket.received, {});
    return reply.substr(0, reply.size() - end.size());
  }
  std::string call(const std::string& line) { return call(*admin_, line); }
  void pass(Nanos time, Socket* socket = nullptr) {
    const Nanos until = now_ + time;
    const auto reading = socket != nullptr ? std::vector{socket} : std::vector<Socket*>();
    run_until(
        reading, [&] { return now_ >= until; }, 1'000'000, std::min(time / 200, kMillisecond));
  }
  /// A new client, after its command has had 5 ms.
  Socket& send(const std::string& line) {
    Socket& socket = connect();
    socket.queue(line + "\r\n");
    pass(5 * kMillisecond, &socket);
    return socket;
  }
  /// What it has been sent after 5 ms more.
  std::string received(Socket& socket) {
    pass(5 * kMillisecond, &socket);
    return std::exchange(socket.received, {});
  }
  std::uint64_t commands_sent() const {
    std::uint64_t sum = 0;
    for (const auto& thread : proxy_->threads()) {
      sum += thread->client().counters()[statemachine::ClientCounter::kCommands].get();
    }
    return sum;
  }
  bool info_has(const std::string& line) {
    return call("INFO").find(line + "\r\n") != std::string::npos;
  }
  static std::string confirmed(const std::string& verb, const std::string& name, int count) {
    return "*3" + encode({verb, name}).substr(2) + ":" + std::to_string(count) + "\r\n";
  }

  Socket* admin_ = nullptr;
  std::vector<std::unique_ptr<Socket>> sockets_;
  std::unique_ptr<Replica> stopped_;
};

}  // namespace annulus::proxy
