#include "dataplane/dpdk/bypass/bypass_port.h"

#include <rte_ethdev.h>

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <utility>

#include "dataplane/loop_hints.h"
#include "dataplane/prefetch.h"

namespace annulus::dataplane {

std::unique_ptr<BypassPort> BypassPort::open(const std::string& socket, rte_mempool* rx_pool) {
  std::error_code failure;
  const std::filesystem::path path = std::filesystem::canonical(socket, failure);
  const std::uint64_t number = std::strtoull(path.filename().c_str(), nullptr, 10);
  if (failure || number == 0 || path.filename() != std::to_string(number) + ".sock") return nullptr;
  std::unique_ptr<BypassMemory> memory = BypassMemory::attach(path.parent_path());
  if (memory == nullptr || number > memory->ports()) return nullptr;
  return std::make_unique<BypassPort>(std::move(memory), path.parent_path(), number - 1, rx_pool);
}

BypassPort::BypassPort(std::unique_ptr<BypassMemory> memory, std::string directory,
                       std::uint32_t port, rte_mempool* rx_pool)
    : memory_(std::move(memory)),
      directory_(std::move(directory)),
      port_(port),
      rx_pool_(rx_pool),
      sender_(*memory_, port) {
  // These frames were for the process that had the port before.
  for (std::uint32_t from = 0; from < memory_->ports(); ++from) {
    BypassMemory::Ring& ring = memory_->ring(from, port);
    ring.read = ring.written.load();
  }
  memory_->port(port_).wants_wake = true;
}

bool BypassPort::request_wake(const Doorbell& bell, bool found_frames) {
  if (found_frames && (has_request_ || loop_hints.stays_awake)) return false;
  // The ring of a sender that is stopped or killed comes late or never.
  constexpr std::uint32_t kRecountEvery = 1'024;
  std::atomic<bool>& wants_wake = memory_->port(port_).wants_wake;
  const auto is_answered = [&] { return has_request_ && !wants_wake.load(); };
  const bool recounts = ++empty_polls_ % kRecountEvery == 0;
  if (rings_due_ > 0 || is_answered() || recounts) rings_due_ -= bell.silence();
  if (is_answered()) {
    has_request_ = false;
    ++rings_due_;
  }
  if (recounts) rings_due_ = 0;
  if (has_request_ || loop_hints.stays_awake) return false;
  wants_wake.store(true, std::memory_order_relaxed);
  std::atomic_thread_fence(std::memory_order_seq_cst);
  return has_request_ = true;
}

std::uint16_t BypassPort::receive(std::span<rte_mbuf*> burst) {
  std::atomic<bool>& is_listening = memory_->port(port_).is_listening;
  if (!is_listening.load(std::memory_order_relaxed)) is_listening = true;
  const std::uint32_t ports = memory_->ports();
  std::uint16_t count = 0;
  std::uint32_t sender = first_sender_;
  for (std::uint32_t i = 0; i < ports; ++i) {
    count += receive_from(sender, burst.subspan(count));
    if (++sender == ports) sender = 0;
  }
  if (count != 0 && ++first_sender_ == ports) first_sender_ = 0;
  return count;
}

inline std::uint16_t BypassPort::receive_from(std::uint32_t sender, std::span<rte_mbuf*> burst) {
  BypassMemory::Ring& ring = memory_->ring(sender, port_);
  const std::uint32_t first = ring.read.load(std::memory_order_relaxed);
  prefetch_to_read(&ring.frames[first % BypassMemory::kRingFrames]);
  const std::uint32_t waiting = ring.written.load(std::memory_order_acquire) - first;
  const auto taken = static_cast<std::uint16_t>(std::min<std::size_t>(waiting, burst.size()));
  if (taken == 0 || rte_pktmbuf_alloc_bulk(rx_pool_, burst.data(), taken) != 0) return 0;
  const auto frame_at = [&](std::uint32_t i) {
    const BypassMemory::Frame& frame = ring.frames[(first + i) % BypassMemory::kRingFrames];
    return std::span<const std::byte>(memory_->slot(sender, frame.slot), frame.bytes);
  };
  BypassMemory::Port& counters = memory_->port(port_);
  for (std::uint16_t i = 0; i < taken; ++i) {
    if (i + 1 != taken) prefetch_packet(frame_at(i + 1));
    const std::span<const std::byte> frame = frame_at(i);
    // A frame beyond this port's MTU is cut short, so the parser drops and counts it.
    const auto bytes = static_cast<std::uint16_t>(
        std::min<std::size_t>(frame.size(), rte_pktmbuf_tailroom(burst[i])));
    std::memcpy(rte_pktmbuf_mtod(burst[i], void*), frame.data(), bytes);
    burst[i]->pkt_len = burst[i]->data_len = bytes;
    counters.received_bytes.add(frame.size());
  }
  counters.received_frames.add(taken);
  ring.read.store(first + taken, std::memory_order_release);
  return taken;
}

std::uint16_t BypassPort::transmit(std::uint16_t device, std::span<rte_mbuf*> burst) {
  std::uint16_t sent = transmit_around(burst);
  while (sent < burst.size() && rte_eth_tx_burst(device, 0, &burst[sent], 1) == 1) {
    ++sent;
    sent += transmit_around(burst.subspan(sent));
  }
  return sent;
}

/// Sends and frees frames up to the first that has to go through the hub. Returns their number.
std::uint16_t BypassPort::transmit_around(std::span<rte_mbuf*> burst) {
  std::uint16_t count = 0;
  for (const rte_mbuf* const mbuf : burst) {
    if (!sender_.add({rte_pktmbuf_mtod(mbuf, const std::byte*), mbuf->data_len})) break;
    ++count;
  }
  sender_.publish();
  rte_pktmbuf_free_bulk(burst.data(), count);
  return count;
}

}  // namespace annulus::dataplane
