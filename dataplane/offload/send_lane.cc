#include "dataplane/offload/send_lane.h"

#include <algorithm>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::dataplane {

SendLane::SendLane() {
  for (Burst& burst : bursts_) emptied_.push(&burst);
}

/// The other core has used the bursts last, so the next one is fetched while this one is filled.
/// It will probably hold as much as the last one.
bool SendLane::open_burst() {
  if (!emptied_.pop(open_)) return false;
  open_->count = 0;
  head_room_ = open_->heads;
  if (Burst* const* const next = emptied_.front()) {
    constexpr std::size_t kUsualHeadBytes = 64;
    prefetch_to_read(&(*next)->count);
    prefetch_range(std::as_bytes(std::span((*next)->packets).first(last_count_)));
    prefetch_range(std::span((*next)->heads).first(last_count_ * kUsualHeadBytes));
  }
  return true;
}

bool SendLane::add(TxFrame& packet) {
  if (open_ == nullptr || open_->count == kBurstPackets || packet.head.size() > head_room_.size()) {
    publish();
    if (!open_burst()) {
      packet.payload.reset();
      return false;
    }
    CHECK(packet.head.size() <= head_room_.size());
  }
  std::ranges::copy(packet.head, head_room_.begin());
  TxFrame& copy = open_->packets[open_->count++];
  copy.to = packet.to;
  copy.head = head_room_.first(packet.head.size());
  std::swap(copy.payload, packet.payload);
  head_room_ = head_room_.subspan(packet.head.size());
  return true;
}

void SendLane::publish() {
  if (open_ == nullptr) return;
  last_count_ = open_->count;
  filled_.push(std::exchange(open_, nullptr));
}

std::uint32_t SendLane::send(Transport& device, Nanos now, std::uint32_t budget) {
  std::uint32_t sent = 0;
  Burst* burst = nullptr;
  while (sent < budget && !device.transmit_queue_full() && filled_.pop(burst)) {
    sent += cutter_.transmit(device, now, std::span(burst->packets).first(burst->count));
    emptied_.push(std::exchange(burst, nullptr));
  }
  return sent;
}

void SendLane::finish(Transport& device, Nanos now) {
  send(device, now, UINT32_MAX);
  device.flush(now);
  bursts_.clear();
}

}  // namespace annulus::dataplane
