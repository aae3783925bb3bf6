// A bounded software queue in front of one transmit queue of a device, so that a full or busy
// device queue delays frames instead of dropping them. Owned by one thread.
#pragma once

#include <algorithm>
#include <bit>
#include <cstdint>
#include <cstring>
#include <vector>

#include "dataplane/dpdk/ethernet_device.h"

namespace annulus::dataplane {

class TransmitQueue {
 public:
  /// What the owner wants counted once a frame has gone to the device.
  struct Amount {
    std::uint32_t frames = 0;
    std::uint32_t bytes = 0;
  };

  /// `capacity` is a power of two.
  TransmitQueue(EthernetDevice& device, std::uint16_t queue, std::uint32_t capacity)
      : device_(device), queue_(queue), capacity_(capacity), mbufs_(capacity), amounts_(capacity) {
    CHECK(std::has_single_bit(capacity));
  }
  TransmitQueue(const TransmitQueue&) = delete;
  TransmitQueue& operator=(const TransmitQueue&) = delete;
  ~TransmitQueue() { discard(); }

  std::uint32_t size() const { return size_; }
  bool empty() const { return size_ == 0; }
  bool full() const { return size_ == capacity_; }

  /// Takes an untagged frame over, and gives it the port's VLAN tag and Ethernet's least length.
  /// Frees it and returns false if the queue is full.
  bool push(rte_mbuf* mbuf, Amount amount) {
    if (full()) {
      rte_pktmbuf_free(mbuf);
      return false;
    }
    complete(mbuf);
    const std::uint32_t slot = (first_ + size_++) & (capacity_ - 1);
    mbufs_[slot] = mbuf;
    amounts_[slot] = amount;
    return true;
  }

  /// Gives the device as many frames as it takes, oldest first, and returns their sum.
  Amount drain() {
    Amount sum;
    while (size_ > 0) {
      const std::uint32_t offered = std::min({size_, capacity_ - first_, kOfferedMax});
      const std::uint32_t taken = device_.transmit(queue_, {&mbufs_[first_], offered});
      for (const Amount& amount : std::span{&amounts_[first_], taken}) {
        sum.frames += amount.frames;
        sum.bytes += amount.bytes;
      }
      size_ -= taken;
      first_ = size_ == 0 ? 0 : (first_ + taken) & (capacity_ - 1);
      if (taken < offered) break;
    }
    return sum;
  }

  /// Frees all waiting frames and returns how many there were.
  std::uint32_t discard() {
    for (std::uint32_t i = 0; i < size_; ++i) {
      rte_pktmbuf_free(mbufs_[(first_ + i) & (capacity_ - 1)]);
    }
    first_ = 0;
    return std::exchange(size_, 0);
  }

 private:
  /// Bounds how long a shared device queue is claimed, and suits drivers with small rings.
  static constexpr std::uint32_t kOfferedMax = 32;
  /// Not every card pads a shorter frame, and neither does the vector path of Broadcom's driver.
  static constexpr std::uint32_t kFrameBytesMin = RTE_ETHER_MIN_LEN - RTE_ETHER_CRC_LEN;

  void complete(rte_mbuf* mbuf) const {
    if (mbuf->pkt_len < kFrameBytesMin) {
      const auto missing = static_cast<std::uint16_t>(kFrameBytesMin - mbuf->pkt_len);
      std::memset(rte_pktmbuf_mtod_offset(mbuf, std::byte*, mbuf->pkt_len), 0, missing);
      mbuf->pkt_len = mbuf->data_len = kFrameBytesMin;
    }
    if (const std::uint16_t vlan = device_.vlan(); vlan != 0) {
      add_vlan_tag(rte_pktmbuf_mtod(mbuf, std::byte*), vlan);
      rte_pktmbuf_prepend(mbuf, sizeof(VlanTag));
      mbuf->l2_len = sizeof(EthernetHeader) + sizeof(VlanTag);
    }
  }

  EthernetDevice& device_;
  const std::uint16_t queue_;
  const std::uint32_t capacity_;
  std::uint32_t first_ = 0;
  std::uint32_t size_ = 0;
  std::vector<rte_mbuf*> mbufs_;
  std::vector<Amount> amounts_;
};

}  // namespace annulus::dataplane
