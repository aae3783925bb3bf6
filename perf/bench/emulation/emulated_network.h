// The cards of all machines, and the switch between them. A packet waits for its sender's link and
// for its receiver's, and the switch has room for all that wait. Only a full receive queue or an
// empty pool drops packets.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/emulation/emulated_cores.h"

namespace annulus::bench {

class EmulatedNetwork {
 public:
  /// The time for which each direction of a link has carried packets.
  struct LinkUse {
    Nanos sending = 0;
    Nanos receiving = 0;
  };

  /// Without `cores`, real threads poll the ports. The sender then puts a packet straight into its
  /// receiver's queue, and the links have no rate and no delay.
  EmulatedNetwork(EmulatedCores* cores, double gigabits_per_second, Nanos one_way_delay);
  ~EmulatedNetwork();

  /// See dataplane::SoftwareCard::attach().
  Status connect(const dataplane::DpdkConfig& port, std::vector<std::uint16_t> udp_ports);

  /// The links are numbered in the order of connect().
  LinkUse use_of(std::size_t link) const;
  std::uint64_t packets_dropped() const { return packets_dropped_.load(std::memory_order_relaxed); }

 private:
  class Link;

  EmulatedCores* const cores_;
  const double bytes_per_second_;
  const Nanos delay_;
  std::vector<std::unique_ptr<Link>> links_;
  std::atomic<std::uint64_t> packets_dropped_{0};  // It publishes no data.
};

}  // namespace annulus::bench
