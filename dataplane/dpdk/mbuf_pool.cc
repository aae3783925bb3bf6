#include "dataplane/dpdk/mbuf_pool.h"

#include <rte_errno.h>
#include <rte_lcore.h>

#include <cstdio>
#include <new>

#include "dataplane/dpdk/eal.h"

namespace annulus::dataplane {
namespace {

void construct(rte_mempool*, void*, void* object, unsigned) {
  auto* mbuf = static_cast<rte_mbuf*>(object);
  auto* const own = new (rte_mbuf_to_priv(mbuf)) Buffer;
  own->owner = mbuf;
  own->release = [](Buffer* buffer) {
    register_dpdk_thread();  // Workers free frames, but poll no port that would register them.
    rte_pktmbuf_free(static_cast<rte_mbuf*>(buffer->owner));
  };
}

}  // namespace

Result<MbufPool> MbufPool::create(const std::string& name, std::uint32_t count,
                                  std::uint32_t data_bytes, int numa_node) {
  const EalLog said;
  const auto create_on = [&](int node) {
    // Threads that release frames may share a core and be preempted in the middle of it: "rts" lets
    // the others finish meanwhile, where the default ring makes them wait for their turn on the
    // CPU.
    return rte_pktmbuf_pool_create_by_ops(
        name.c_str(), count, kCache, sizeof(Buffer),
        static_cast<std::uint16_t>(data_bytes + RTE_PKTMBUF_HEADROOM), node, "ring_mt_rts");
  };
  rte_mempool* pool = create_on(numa_node);
  if (pool == nullptr && numa_node != SOCKET_ID_ANY) {
    pool = create_on(SOCKET_ID_ANY);
    if (pool != nullptr) {
      std::fprintf(stderr,
                   "warning: dpdk: the port's NUMA node has too few hugepages for pool %s, so it "
                   "uses slower remote memory; raise /sys/devices/system/node/node%d/hugepages/"
                   "hugepages-2048kB/nr_hugepages\n",
                   name.c_str(), numa_node);
    }
  }
  if (pool == nullptr && rte_errno == EINVAL) {  // it knows no such kind of pool
    // Debian names its packages after the ABI, which changes with each November release.
    const int abi = RTE_VER_YEAR + (RTE_VER_MONTH == 11 ? 1 : 0);
    return Error{"dpdk: the ring mempool driver is missing; apt-get install librte-mempool-ring" +
                 std::to_string(abi) + said.quoted()};
  }
  if (pool == nullptr) {
    return Error{
        "dpdk: no memory for " + std::to_string(count) + " frames of " +
        std::to_string(data_bytes) + " bytes (pool " + name + ": " + rte_strerror(rte_errno) +
        "); raise memory_mib, or lower rx_queue_frames and tx_queue_frames" + said.quoted()};
  }
  rte_mempool_obj_iter(pool, &construct, nullptr);
  return MbufPool(pool);
}

MbufPool::~MbufPool() {
  if (pool_ != nullptr && rte_mempool_full(pool_)) rte_mempool_free(pool_);
}

std::uint64_t MbufPool::mbuf_bytes(std::uint32_t data_bytes, bool hugepages) {
  const std::uint64_t element =
      sizeof(rte_mbuf) + sizeof(Buffer) + data_bytes + RTE_PKTMBUF_HEADROOM;
  // Objects are cache-line aligned behind a header of one line, with up to one line more so that
  // they start on different memory channels; plus the slot in the pool's ring.
  const std::uint64_t whole = (element + 63) / 64 * 64 + 2 * 64;
  constexpr std::uint64_t kPage = 4'096;
  const std::uint64_t paged =
      whole <= kPage ? kPage / (kPage / whole) : (whole + kPage - 1) / kPage * kPage;
  return (hugepages ? whole : paged) + 2 * sizeof(void*);
}

Slice adopt_mbuf(rte_mbuf* mbuf, std::uint32_t offset, std::uint32_t length) {
  Buffer& buffer = *static_cast<Buffer*>(rte_mbuf_to_priv(mbuf));
  buffer.data = rte_pktmbuf_mtod(mbuf, std::byte*);
  buffer.capacity = rte_pktmbuf_data_len(mbuf);
  buffer.references.store(1, std::memory_order_relaxed);
  return Slice::adopt(&buffer, offset, length);
}

}  // namespace annulus::dataplane
