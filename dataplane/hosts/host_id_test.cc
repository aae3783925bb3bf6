// Host names and IPv6 addresses in endpoints. No test here makes a lookup.
#include "dataplane/hosts/host_id.h"

#include <gtest/gtest.h>

#include <map>

#include "dataplane/hosts/socket_address.h"

namespace annulus::dataplane {
namespace {

TEST(HostId, NeverChangesBecauseMembersAreStoredWithIt) {
  EXPECT_EQ(parse_host("db1.example").value(), 12'560'707U);
}

TEST(HostId, IsTheSameForEverySpelling) {
  EXPECT_EQ(parse_host("DB1.Example").value(), parse_host("db1.example").value());
  EXPECT_TRUE(is_loopback(parse_host("0:0:0:0:0:0:0:1").value()));
  EXPECT_TRUE(is_loopback(parse_host("LocalHost").value()));
  EXPECT_TRUE(is_wildcard(parse_host("::0").value()));
  EXPECT_FALSE(is_loopback(parse_host("db1.example").value()));
}

TEST(HostId, TwoNamesWithOneIdAreRefused) {
  std::map<std::uint32_t, std::string> names;
  std::string name = "host";
  while (names.emplace(host_id_of(name), name).second) name = "host" + std::to_string(names.size());
  ASSERT_TRUE(parse_host(names[host_id_of(name)]));
  EXPECT_NE(parse_host(name).error().message.find("needs another name"), std::string::npos);
}

TEST(HostId, WithoutAnAddressIsNotMistakenForTheWildcard) {
  const SocketAddress address = SocketAddress::of({host_id_of("unknown"), 6379});
  EXPECT_TRUE(address.empty());
  EXPECT_LT(address.open_tcp(0).get(), 0);
}

}  // namespace
}  // namespace annulus::dataplane
