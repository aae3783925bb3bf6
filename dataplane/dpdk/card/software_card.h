// A network card in software, for the emulation in perf/bench. It lies below a port of DPDK's null
// driver, so that everything from EthernetDevice upwards runs as it does on a real card.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "dataplane/dpdk/dpdk.h"
#include "dataplane/dpdk/packet.h"

struct rte_mbuf;
struct rte_mempool;
struct rte_ring;

namespace annulus::dataplane {

class SoftwareCard {
 public:
  /// The threads that poll the port call this.
  class Wire {
   public:
    /// Returns how many packets the queue takes. The wire must release() each of those.
    virtual std::uint16_t on_transmit(std::uint16_t queue, std::span<rte_mbuf* const> packets) = 0;
    virtual void on_receive(std::uint16_t queue, std::uint16_t packets) = 0;

   protected:
    ~Wire() = default;
  };

  /// The value of `device` for the port with this number.
  static std::string device(std::uint32_t number);
  /// The port is open, and nobody polls it yet. `udp_ports` are those of its roles, in their order.
  /// The card and `wire` must exist for as long as the port is polled.
  static Result<std::unique_ptr<SoftwareCard>> attach(const DpdkConfig& port,
                                                      std::vector<std::uint16_t> udp_ports,
                                                      Wire& wire);

  static std::uint32_t bytes_of(const rte_mbuf* packet);
  static void release(rte_mbuf* packet);

  bool accepts(const rte_mbuf* packet) const;
  /// Copies another card's packet into a receive buffer. Returns null if there is none.
  rte_mbuf* copy_in(const rte_mbuf* packet);
  std::uint16_t receive_queue_for(const rte_mbuf* packet) const;
  /// Takes a packet of copy_in(). If its queue is full, it drops the packet and returns false.
  bool enqueue(rte_mbuf* packet, std::uint16_t queue);

 private:
  SoftwareCard(std::vector<std::uint16_t> udp_ports, Wire& wire)
      : udp_ports_(std::move(udp_ports)), wire_(wire) {}
  static std::uint16_t transmit(std::uint16_t port, std::uint16_t queue, rte_mbuf** packets,
                                std::uint16_t count, void* card);
  static std::uint16_t receive(std::uint16_t port, std::uint16_t queue, rte_mbuf** packets,
                               std::uint16_t count, std::uint16_t room, void* card);

  const std::vector<std::uint16_t> udp_ports_;
  Wire& wire_;
  MacAddress mac_;
  rte_mempool* receive_pool_ = nullptr;
  std::vector<rte_ring*> receive_queues_;  // DPDK owns them until the process ends.
};

}  // namespace annulus::dataplane
