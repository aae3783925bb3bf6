// Random packet loss on the UDP sockets of other processes, comparable to the memif hub's `loss`.
// It needs no privileges: it borrows the sockets of this process's children and attaches a filter.
#pragma once

#include <linux/filter.h>
#include <sys/types.h>

#include <cstdint>
#include <vector>

#include "dataplane/result.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::bench {

class UdpLoss {
 public:
  /// Takes the UDP sockets that the processes have open now; changes nothing yet. Fails where the
  /// system forbids pidfd_getfd(2), as container runtimes often do.
  static annulus::Result<UdpLoss> attach(std::vector<pid_t> processes);

  /// From now on each packet from another process is dropped on arrival with this probability.
  /// Every call, even with 0, also turns UDP_GRO off for good: with it, the filter would see a
  /// whole burst as one packet and drop all of it.
  Status set(double probability) const;

 private:
  struct Socket {
    dataplane::Descriptor descriptor;
    std::vector<sock_filter> original_filter;
    std::vector<std::uint16_t> ports_of_process;
  };

  Status attach_process(pid_t process);

  std::vector<Socket> sockets_;
};

}  // namespace annulus::bench
