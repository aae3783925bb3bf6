#include "dataplane/dpdk/card/software_card.h"

#include <rte_ethdev.h>
#include <rte_ring.h>

#include <algorithm>
#include <cstring>

#include "dataplane/dpdk/eal.h"
#include "dataplane/dpdk/host_checks.h"

namespace annulus::dataplane {

std::string SoftwareCard::device(std::uint32_t number) {
  return "net_null" + std::to_string(number) + ",no-rx=1";
}

Result<std::unique_ptr<SoftwareCard>> SoftwareCard::attach(const DpdkConfig& port,
                                                           std::vector<std::uint16_t> udp_ports,
                                                           Wire& wire) {
  const ControlLock control;
  const std::string name = device_name(port.device);
  const Error refusal{"device '" + name + "': DPDK has no room for its emulated card"};
  std::unique_ptr<SoftwareCard> card(new SoftwareCard(std::move(udp_ports), wire));
  card->receive_pool_ = rte_mempool_lookup((name + "_rx").c_str());
  std::uint16_t id = 0;
  rte_eth_dev_info info;
  rte_ether_addr mac;
  CHECK(card->receive_pool_ != nullptr && rte_eth_dev_get_port_by_name(name.c_str(), &id) == 0);
  CHECK(rte_eth_dev_info_get(id, &info) == 0 && rte_eth_macaddr_get(id, &mac) == 0);
  std::memcpy(card->mac_.bytes.data(), mac.addr_bytes, card->mac_.bytes.size());
  for (std::uint16_t queue = 0; queue < info.nb_rx_queues; ++queue) {
    rte_ring* const ring =
        rte_ring_create((name + "_" + std::to_string(queue)).c_str(), port.rx_queue_frames,
                        SOCKET_ID_ANY, RING_F_SC_DEQ | RING_F_EXACT_SZ);
    if (ring == nullptr) return refusal;
    card->receive_queues_.push_back(ring);
    if (rte_eth_add_rx_callback(id, queue, &receive, card.get()) == nullptr) return refusal;
  }
  for (std::uint16_t queue = 0; queue < info.nb_tx_queues; ++queue) {
    if (rte_eth_add_tx_callback(id, queue, &transmit, card.get()) == nullptr) return refusal;
  }
  return card;
}

/// The null driver frees the packets after this call, so each gets a second reference.
std::uint16_t SoftwareCard::transmit(std::uint16_t /*port*/, std::uint16_t queue,
                                     rte_mbuf** packets, std::uint16_t count, void* card) {
  const std::span all(packets, count);
  for (rte_mbuf* const packet : all) rte_mbuf_refcnt_set(packet, 2);
  const std::uint16_t taken = static_cast<SoftwareCard*>(card)->wire_.on_transmit(queue, all);
  for (rte_mbuf* const packet : all.subspan(taken)) rte_mbuf_refcnt_set(packet, 1);
  return taken;
}

std::uint16_t SoftwareCard::receive(std::uint16_t /*port*/, std::uint16_t queue, rte_mbuf** packets,
                                    std::uint16_t /*count*/, std::uint16_t room, void* card) {
  const SoftwareCard& self = *static_cast<SoftwareCard*>(card);
  const auto count = static_cast<std::uint16_t>(rte_ring_dequeue_burst(
      self.receive_queues_[queue], reinterpret_cast<void**>(packets), room, nullptr));
  self.wire_.on_receive(queue, count);
  return count;
}

std::uint32_t SoftwareCard::bytes_of(const rte_mbuf* packet) { return packet->pkt_len; }

void SoftwareCard::release(rte_mbuf* packet) { rte_pktmbuf_free(packet); }

bool SoftwareCard::accepts(const rte_mbuf* packet) const {
  const auto* const to = rte_pktmbuf_mtod(packet, const rte_ether_addr*);
  return rte_is_multicast_ether_addr(to) != 0 ||
         std::memcmp(to->addr_bytes, mac_.bytes.data(), mac_.bytes.size()) == 0;
}

rte_mbuf* SoftwareCard::copy_in(const rte_mbuf* packet) {
  rte_mbuf* const copy = rte_pktmbuf_alloc(receive_pool_);
  if (copy == nullptr) return nullptr;
  std::memcpy(rte_pktmbuf_append(copy, packet->data_len), rte_pktmbuf_mtod(packet, const void*),
              packet->data_len);
  return copy;
}

/// This has the effect of steering_table().
std::uint16_t SoftwareCard::receive_queue_for(const rte_mbuf* packet) const {
  if (receive_queues_.size() == 1 || packet->data_len < sizeof(UdpHeaders)) return 0;
  const std::uint16_t port = rte_pktmbuf_mtod(packet, const UdpHeaders*)->udp.to_port;
  const auto role = std::ranges::find(udp_ports_, port);
  if (role == udp_ports_.end()) return 0;
  return static_cast<std::uint16_t>((role - udp_ports_.begin()) % std::ssize(receive_queues_));
}

bool SoftwareCard::enqueue(rte_mbuf* packet, std::uint16_t queue) {
  if (rte_ring_enqueue(receive_queues_[queue], packet) == 0) return true;
  rte_pktmbuf_free(packet);
  return false;
}

}  // namespace annulus::dataplane
