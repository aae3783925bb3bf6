// Kernel UDP sockets and what can go wrong while they are made. Mostly for start-up.
#pragma once

#include <cstdint>
#include <string>
#include <utility>

#include "dataplane/result.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

/// Owns a file descriptor.
class Descriptor {
 public:
  Descriptor() = default;
  explicit Descriptor(int number) : number_(number) {}
  Descriptor(Descriptor&& other) noexcept : number_(std::exchange(other.number_, -1)) {}
  Descriptor& operator=(Descriptor&& other) noexcept {
    std::swap(number_, other.number_);
    return *this;
  }
  ~Descriptor();
  int get() const { return number_; }

 private:
  int number_ = -1;
};

/// Returns whether an interface of this machine has the IPv4 address.
bool is_own_address(std::uint32_t address);
/// Returns this machine's address on the route to an IPv4 `peer`, with a port that is free now.
Result<Endpoint> source_towards(const Endpoint& peer);

/// A non-blocking socket bound to `endpoint`, sending multicast through the interface that has its
/// address. Fails when the address is not of this machine, in use, or when frames of `mtu` bytes
/// do not fit the interface.
Result<Descriptor> open_unicast_socket(const Endpoint& endpoint, std::uint32_t mtu);

/// A non-blocking socket that receives what others (not `local` itself) send to `group` on the
/// interface that has local's address.
Result<Descriptor> open_group_socket(const Endpoint& group, const Endpoint& local);

/// Has a group socket join or leave its group. Returns false and sets errno if the kernel refuses.
bool set_membership(int socket, const Endpoint& group, const Endpoint& local, bool is_member);

// These two ask about this thread's network namespace. /sys/class/net shows the namespace that /sys
// was mounted in, which is another one under `unshare -n`.
/// Returns 0 if there is no such interface.
std::uint32_t interface_mtu(const std::string& interface);
bool interface_has_link(const std::string& interface);

/// Returns the speed of the interface that has the address, or 0 if it reports none.
std::uint32_t link_mbps(std::uint32_t address);

enum class SocketBuffer : std::uint8_t { kReceive, kSend };
/// Asks for a kernel buffer of `bytes`. When the kernel grants less: what it granted, and how to
/// raise the limit. Empty when all is well.
std::string size_socket_buffer(int socket, SocketBuffer which, std::uint32_t bytes);

/// Datagrams the kernel has dropped at this socket so far, filtered ones included.
std::uint32_t socket_drops(int socket);

}  // namespace annulus::dataplane
