// A program that embeds a cluster keeps its signal handlers and streams, and the cluster's sockets
// raise no SIGPIPE in it.
#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <csignal>

#include "dataplane/udp/udp_socket.h"
#include "node/cluster.h"

namespace annulus::tools {
namespace {

/// The handler of every standard signal, and the inodes of stdout and stderr.
std::vector<std::uintptr_t> handlers_and_streams() {
  std::vector<std::uintptr_t> found;
  for (int signal = 1; signal <= SIGSYS; ++signal) {
    struct sigaction action {};
    sigaction(signal, nullptr, &action);
    found.push_back(reinterpret_cast<std::uintptr_t>(action.sa_handler));
  }
  for (const int stream : {STDOUT_FILENO, STDERR_FILENO}) {
    struct stat about {};
    fstat(stream, &about);
    found.push_back(about.st_ino);
  }
  return found;
}

sockaddr_in unused_address() {
  sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
  socklen_t length = sizeof address;
  const dataplane::Descriptor probe(socket(AF_INET, SOCK_STREAM, 0));
  EXPECT_EQ(bind(probe.get(), reinterpret_cast<sockaddr*>(&address), length), 0);
  getsockname(probe.get(), reinterpret_cast<sockaddr*>(&address), &length);
  return address;
}

/// Asks for many replies, and closes the connection when the first one has come.
void leave_early(const sockaddr_in& proxy) {
  std::string requests = "SET k " + std::string(30'000, 'v') + "\r\n";
  for (int i = 0; i < 300; ++i) requests += "GET k\r\n";
  const dataplane::Descriptor client(socket(AF_INET, SOCK_STREAM, 0));
  ASSERT_EQ(connect(client.get(), reinterpret_cast<const sockaddr*>(&proxy), sizeof proxy), 0);
  ASSERT_EQ(send(client.get(), requests.data(), requests.size(), MSG_NOSIGNAL),
            std::ssize(requests));
  std::array<char, 5> reply{};
  ASSERT_EQ(recv(client.get(), reply.data(), reply.size(), MSG_WAITALL), std::ssize(reply));
}

TEST(HostProgram, KeepsItsSignalHandlersAndStreams) {
  (void)std::signal(SIGPIPE, SIG_DFL);
  (void)std::signal(SIGABRT, SIG_DFL);
  const std::vector<std::uintptr_t> before = handlers_and_streams();
  ClusterOptions options;
  options.service_names = {{"kv", 64}};
  options.services = service_factory(options.service_names);
  auto made = Cluster::create(options);
  ASSERT_TRUE(made) << made.error().message;
  Cluster& cluster = *made.value();
  const sockaddr_in proxy = unused_address();
  ASSERT_TRUE(cluster.add_proxy({INADDR_LOOPBACK, ntohs(proxy.sin_port)}).ok());
  ASSERT_TRUE(cluster.start().ok());
  for (int i = 0; i < 20; ++i) leave_early(proxy);
  EXPECT_EQ(handlers_and_streams(), before);
  cluster.stop();
}

TEST(HostProgram, OpensNoPortWithoutAPasswordUnlessTheNetworkIsTrusted) {
  unsetenv("ANNULUS_PASSWORD");
  for (const bool is_trusted : {false, true}) {
    ClusterOptions options;
    options.service_names = {{"kv", 64}};
    options.services = service_factory(options.service_names);
    options.process.trusted_network = is_trusted;
    // No machine has 192.0.2.1, so a proxy that is allowed fails only when it listens.
    const Status added = Cluster::create(options).value()->add_proxy({0xc000'0201, 6'379});
    ASSERT_FALSE(added);
    EXPECT_NE(added.error().message.find(is_trusted ? "cannot listen" : "trusted_network"),
              std::string::npos)
        << added.error().message;
  }
}

}  // namespace
}  // namespace annulus::tools
