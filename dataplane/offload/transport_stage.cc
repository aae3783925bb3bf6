#include "dataplane/offload/transport_stage.h"

#include <algorithm>
#include <utility>

#include "dataplane/copy_range.h"

namespace annulus::dataplane {

/// The role's core owns it. It calls only those methods of the device that read what is constant.
class TransportStage::Front final : public Transport {
 public:
  explicit Front(std::shared_ptr<TransportStage> stage)
      : stage_(std::move(stage)), device_(*stage_->device_) {}
  Front(const Front&) = delete;
  Front& operator=(const Front&) = delete;
  ~Front() override { stage_->has_role_.store(false, std::memory_order_release); }

  std::uint32_t receive(Nanos /*now*/, std::span<RxFrame> frames) override {
    std::uint32_t count = 0;
    while (count < frames.size() && stage_->received_.pop(frames[count])) ++count;
    counters_[TransportCounter::kRxFrames].add(count);
    return count;
  }

  void transmit(Nanos /*now*/, std::span<TxFrame> frames) override {
    while (!frames.empty()) {
      Burst* burst = nullptr;
      if (!stage_->emptied_.pop(burst)) break;
      frames = fill(*burst, frames);
      stage_->filled_.push(std::exchange(burst, nullptr));
    }
    counters_[TransportCounter::kTxDropFull].add(frames.size());
    for (TxFrame& frame : frames) frame.payload.reset();
  }

  /// Nothing wakes the role when the stage has made room again.
  Nanos flush(Nanos now) override { return transmit_queue_full() ? now : kNever; }
  /// The other half is left for control frames, which do not wait.
  bool transmit_queue_full() const override { return stage_->emptied_.readable() < kBursts / 2; }
  std::uint32_t receive_queue_frames() const override { return device_.receive_queue_frames(); }
  bool authenticates() const override { return device_.authenticates(); }
  Status join(const Endpoint& /*group*/) override {
    return Error{"a transport must join its groups before it gets a stage of its own"};
  }
  Endpoint endpoint() const override { return device_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return device_.frame_bytes_max(); }
  void register_counters(Registry& registry, const std::string& node) const override {
    device_.register_counters(registry, node);
    registry.add({node, "transport_stage", "tx_drop_full",
                  [this] { return counters_[TransportCounter::kTxDropFull].get(); }});
  }

 private:
  /// Returns the frames that are left.
  static std::span<TxFrame> fill(Burst& burst, std::span<TxFrame> frames) {
    std::uint32_t count = 0;
    std::span<std::byte> room = burst.heads;
    for (TxFrame& frame : frames.first(std::min<std::size_t>(frames.size(), kBurstFrames))) {
      if (frame.head.size() > room.size()) break;
      copy_range(frame.head, room.begin());
      TxFrame& copy = burst.frames[count++];
      copy.to = frame.to;
      copy.head = room.first(frame.head.size());
      std::swap(copy.payload, frame.payload);
      room = room.subspan(frame.head.size());
    }
    CHECK(count != 0 && "the head of a frame exceeds the burst's buffer");
    burst.count = count;
    return frames.subspan(count);
  }

  const std::shared_ptr<TransportStage> stage_;
  const Transport& device_;
};

TransportStage::TransportStage(std::unique_ptr<Transport> device) : device_(std::move(device)) {
  for (Burst& burst : bursts_) emptied_.push(&burst);
}

std::unique_ptr<Transport> TransportStage::make_front(std::shared_ptr<TransportStage> stage) {
  return std::make_unique<Front>(std::move(stage));
}

PollResult TransportStage::poll(Nanos now, std::uint32_t budget) {
  if (!has_role_.load(std::memory_order_acquire)) [[unlikely]] {
    if (device_ != nullptr) close(now);
    return {0, kNever};
  }
  const std::uint32_t work = send(now, budget) + receive(now, budget);
  return {work, device_->flush(now)};
}

/// A node that replaces the role may need its address.
void TransportStage::close(Nanos now) {
  send(now, kBursts * kBurstFrames);
  device_->flush(now);
  bursts_.clear();
  while (received_.front() != nullptr) received_.pop();
  device_.reset();
}

std::uint32_t TransportStage::send(Nanos now, std::uint32_t budget) {
  std::uint32_t sent = 0;
  Burst* burst = nullptr;
  while (sent < budget && !device_->transmit_queue_full() && filled_.pop(burst)) {
    device_->transmit(now, std::span(burst->frames).first(burst->count));
    sent += burst->count;
    emptied_.push(std::exchange(burst, nullptr));
  }
  return sent;
}

/// What the ring has no room for stays with the device.
std::uint32_t TransportStage::receive(Nanos now, std::uint32_t budget) {
  std::uint32_t received = 0;
  while (received < budget && received_.room() >= kBurstFrames) {
    const std::uint32_t count = device_->receive(now, arriving_);
    for (RxFrame& frame : std::span(arriving_).first(count)) received_.push(std::move(frame));
    received += count;
    if (count < kBurstFrames) break;
  }
  return received;
}

}  // namespace annulus::dataplane
