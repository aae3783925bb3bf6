// A host id stands in Endpoint::address for a host name or an IPv6 address. It is a hash of that
// text within 0.0.0.0/8, where no machine is, so it is the same in all processes and outlasts any
// change of address. Members are stored with it, so the hash can never change.
// Any thread may call these functions, and none of them makes a lookup.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>

#include "dataplane/result.h"

namespace annulus::dataplane {

constexpr std::uint32_t kHostIdLast = 0x00ff'ffff;
constexpr std::size_t kHostNameBytesMax = 253;

constexpr bool is_host_id(std::uint32_t address) { return address != 0 && address <= kHostIdLast; }
std::uint32_t host_id_of(std::string_view text);

/// Returns false for what looks like a mistyped IPv4 address, such as "10.0.1".
bool is_host_name(std::string_view text);

/// Takes an IPv4 address, a host name in any case, or an IPv6 address without brackets.
Result<std::uint32_t> parse_host(const std::string& text);
/// The inverse of parse_host(). An id whose name is unknown here is written like an IPv4 address.
std::string host_text(std::uint32_t address);
/// Returns "db1:6379" or "[::1]:6379".
std::string with_port(const std::string& host, std::uint16_t port);

bool is_ipv6(std::uint32_t address);
/// Returns true for 127.0.0.0/8, ::1 and "localhost".
bool is_loopback(std::uint32_t address);
/// Returns true for 0.0.0.0 and ::.
bool is_wildcard(std::uint32_t address);

}  // namespace annulus::dataplane
