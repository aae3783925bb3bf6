#include "tools/cli/process/reserved_ports.h"

#include <gtest/gtest.h>

#include <cerrno>

#include "node/server/process/sockets.h"

namespace annulus::tools {
namespace {

bool is_tcp_port_held(std::uint16_t port) {
  const dataplane::Descriptor other(socket(AF_INET, SOCK_STREAM, 0));
  return !bind_to(other, to_sockaddr({dataplane::kLoopback, port})) && errno == EADDRINUSE;
}

TEST(ReservedPorts, OtherSocketsGetNoneOfThePorts) {
  const ReservedPorts ports(3);
  for (int i = 0; i < 3; ++i) {
    EXPECT_TRUE(is_tcp_port_held(static_cast<std::uint16_t>(ports.first() + i))) << i;
  }
}

TEST(ReservedPorts, APortStaysReservedWhileItsServerRestarts) {
  const ReservedPorts ports;
  const dataplane::Endpoint endpoint{dataplane::kLoopback, ports.first()};
  for (int start = 0; start < 2; ++start) {
    ASSERT_TRUE(is_tcp_port_held(endpoint.port));
    EXPECT_LT(connect_tcp(endpoint).get(), 0);

    const dataplane::Descriptor server(socket(AF_INET, SOCK_STREAM, 0));
    const int on = 1;
    ASSERT_EQ(setsockopt(server.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on), 0);
    ASSERT_TRUE(bind_to(server, to_sockaddr(endpoint)));
    ASSERT_EQ(listen(server.get(), 1), 0);
    EXPECT_GE(connect_tcp(endpoint).get(), 0);
  }
}

}  // namespace
}  // namespace annulus::tools
