// Packet memory: DPDK's pools of mbufs, each with room for the Buffer by which the rest of Annulus
// refers to it. Includes DPDK headers; for dataplane/dpdk only.
#pragma once

#include <rte_mbuf.h>
#include <rte_mempool.h>

#include <cstdint>
#include <cstring>
#include <span>
#include <string>

#include "dataplane/buffer.h"
#include "dataplane/prefetch.h"
#include "dataplane/result.h"

namespace annulus::dataplane {

/// The private area of every mbuf is its Buffer, so that an mbuf may pass between ports.
static_assert(sizeof(Buffer) % RTE_MBUF_PRIV_ALIGN == 0);

class MbufPool {
 public:
  /// Free mbufs that a registered thread keeps for itself; it returns them from 1.5 times as many.
  static constexpr std::uint32_t kCache = 128;
  static constexpr std::uint32_t kCachedMax = kCache * 3 / 2;

  /// `count` mbufs that hold `data_bytes` each behind the headroom. They are placed on the NUMA
  /// node `numa_node` if it has the memory, and otherwise anywhere, with a warning.
  static Result<MbufPool> create(const std::string& name, std::uint32_t count,
                                 std::uint32_t data_bytes, int numa_node = SOCKET_ID_ANY);
  MbufPool(MbufPool&& other) noexcept : pool_(std::exchange(other.pool_, nullptr)) {}
  MbufPool& operator=(MbufPool&& other) noexcept {
    std::swap(pool_, other.pool_);
    return *this;
  }
  /// Frees the memory, unless slices still refer to it: then it stays until the process ends.
  ~MbufPool();

  rte_mbuf* allocate() { return rte_pktmbuf_alloc(pool_); }
  /// Starts to load what allocate() will return next in this thread, with `bytes` of its data. A
  /// card returns an mbuf only after a queue's length of others, so it has left the cache.
  void prefetch_next(std::size_t bytes) const {
    const rte_mempool_cache* const cache = rte_mempool_default_cache(pool_, rte_lcore_id());
    if (cache == nullptr || cache->len == 0) return;
    const auto* const next = static_cast<const std::byte*>(cache->objs[cache->len - 1]);
    prefetch_range({next, sizeof(rte_mbuf)});
    prefetch_packet({next + sizeof(rte_mbuf) + sizeof(Buffer) + RTE_PKTMBUF_HEADROOM, bytes});
  }
  /// Returns an mbuf that holds `packet`, or null.
  rte_mbuf* copy(std::span<const std::byte> packet) {
    rte_mbuf* const mbuf = allocate();
    if (mbuf == nullptr) return nullptr;
    const auto bytes = static_cast<std::uint16_t>(packet.size());
    std::memcpy(rte_pktmbuf_append(mbuf, bytes), packet.data(), bytes);
    return mbuf;
  }
  rte_mempool* get() { return pool_; }
  /// What one mbuf takes, everything included. Without hugepages none crosses a page that it could
  /// lie in whole, and larger ones take whole pages.
  static std::uint64_t mbuf_bytes(std::uint32_t data_bytes, bool hugepages);

 private:
  explicit MbufPool(rte_mempool* pool) : pool_(pool) {}
  rte_mempool* pool_;
};

/// A slice of `length` bytes from `offset` of the mbuf's data; takes the mbuf over.
Slice adopt_mbuf(rte_mbuf* mbuf, std::uint32_t offset, std::uint32_t length);

}  // namespace annulus::dataplane
