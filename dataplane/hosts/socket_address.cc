#include "dataplane/hosts/socket_address.h"

#include <arpa/inet.h>

#include <array>
#include <cstring>

#include "dataplane/hosts/host_id.h"
#include "dataplane/hosts/resolver.h"

namespace annulus::dataplane {

SocketAddress SocketAddress::parse(const char* host, std::uint16_t port) {
  if (in_addr ipv4{}; inet_pton(AF_INET, host, &ipv4) == 1) return of({ntohl(ipv4.s_addr), port});
  SocketAddress result;
  result.storage_ = {.sin6_family = AF_INET6, .sin6_port = htons(port)};
  return inet_pton(AF_INET6, host, &result.storage_.sin6_addr) == 1 ? result : SocketAddress();
}

SocketAddress SocketAddress::of(const Endpoint& endpoint) {
  std::uint32_t address = endpoint.address;
  if (is_host_id(address)) {
    NamedHost* const host = HostTable::instance().find(address);
    if (host == nullptr) return {};
    if (is_ipv6(address)) return parse(host->text.c_str(), endpoint.port);
    address = current_address(*host);
    if (address == 0) return {};
  }
  const sockaddr_in ipv4{
      .sin_family = AF_INET, .sin_port = htons(endpoint.port), .sin_addr = {htonl(address)}};
  SocketAddress result;
  std::memcpy(&result.storage_, &ipv4, sizeof ipv4);
  return result;
}

SocketAddress SocketAddress::local_of(int socket) {
  SocketAddress result;
  socklen_t length = sizeof result.storage_;
  getsockname(socket, reinterpret_cast<sockaddr*>(&result.storage_), &length);
  return result;
}

SocketAddress SocketAddress::peer_of(int socket) {
  SocketAddress result;
  socklen_t length = sizeof result.storage_;
  getpeername(socket, reinterpret_cast<sockaddr*>(&result.storage_), &length);
  return result;
}

std::string SocketAddress::text() const {
  sockaddr_in ipv4{};
  if (storage_.sin6_family != AF_INET6) {
    std::memcpy(&ipv4, &storage_, sizeof ipv4);
  } else if (IN6_IS_ADDR_V4MAPPED(&storage_.sin6_addr)) {
    ipv4.sin_addr.s_addr = storage_.sin6_addr.s6_addr32[3];
  } else {
    std::array<char, INET6_ADDRSTRLEN> host{};
    return with_port(inet_ntop(AF_INET6, &storage_.sin6_addr, host.data(), host.size()), port());
  }
  return to_string({ntohl(ipv4.sin_addr.s_addr), port()});
}

Descriptor SocketAddress::open_tcp(int flags) const {
  Descriptor opened(socket(storage_.sin6_family, SOCK_STREAM | SOCK_CLOEXEC | flags, 0));
  if (opened.get() >= 0 && storage_.sin6_family == AF_INET6) {
    const int off = 0;
    setsockopt(opened.get(), IPPROTO_IPV6, IPV6_V6ONLY, &off, sizeof off);
  }
  return opened;
}

}  // namespace annulus::dataplane
