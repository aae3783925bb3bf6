#include "dataplane/offload/transport_stage.h"

#include "dataplane/prefetch.h"

namespace annulus::dataplane {

/// The role's core owns it. Once the stage runs, it calls only those methods of the device that
/// read what is constant.
class TransportStage::Front final : public Transport {
 public:
  explicit Front(std::shared_ptr<TransportStage> stage)
      : stage_(std::move(stage)), device_(*stage_->device_) {}
  Front(const Front&) = delete;
  Front& operator=(const Front&) = delete;
  ~Front() override { stage_->lane_.close(); }

  std::uint32_t receive(Nanos /*now*/, std::span<RxFrame> frames) override {
    std::uint32_t count = 0;
    for (; count < frames.size() && stage_->received_.pop(frames[count]); ++count) {
      prefetch_to_read(frames[count].head.data());
      prefetch_to_write(frames[count].head.buffer());
    }
    counters_[TransportCounter::kRxFrames].add(count);
    return count;
  }

  void transmit(Nanos /*now*/, std::span<TxFrame> frames) override {
    for (TxFrame& frame : frames) {
      if (!stage_->lane_.add(frame)) counters_[TransportCounter::kTxDropFull].add();
    }
    stage_->lane_.publish();
  }

  /// Nothing wakes the role when the stage has made room again.
  Nanos flush(Nanos now) override { return transmit_queue_full() ? now : kNever; }
  bool transmit_queue_full() const override { return stage_->lane_.is_full(); }
  std::uint32_t receive_queue_frames() const override { return device_.receive_queue_frames(); }
  bool authenticates() const override { return device_.authenticates(); }
  Status join(const Endpoint& /*group*/) override {
    return Error{"a transport must join its groups before it gets a stage of its own"};
  }
  void mute_groups(bool muted) override {
    stage_->wants_muting_.store(muted, std::memory_order_relaxed);
  }
  std::unique_ptr<Transport> make_sender() override { return stage_->device_->make_sender(); }
  Endpoint endpoint() const override { return device_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return device_.frame_bytes_max(); }
  void register_counters(Registry& registry, const std::string& node) const override {
    device_.register_counters(registry, node);
    registry.add({node, "transport_stage", "tx_drop_full",
                  [this] { return counters_[TransportCounter::kTxDropFull].get(); }});
  }

 private:
  const std::shared_ptr<TransportStage> stage_;
  const Transport& device_;
};

std::unique_ptr<Transport> TransportStage::make_front(std::shared_ptr<TransportStage> stage) {
  return std::make_unique<Front>(std::move(stage));
}

PollResult TransportStage::poll(Nanos now, std::uint32_t budget) {
  if (lane_.is_closed()) [[unlikely]] {
    if (device_ != nullptr) close(now);
    return {0, kNever};
  }
  if (wants_muting_.load(std::memory_order_relaxed) != is_muted_) [[unlikely]] {
    is_muted_ = !is_muted_;
    device_->mute_groups(is_muted_);
  }
  const std::uint32_t work = lane_.send(*device_, now, budget) + receive(now, budget);
  return {work, device_->flush(now)};
}

/// A node that replaces the role may need its address.
void TransportStage::close(Nanos now) {
  lane_.finish(*device_, now);
  while (received_.front() != nullptr) received_.pop();
  device_.reset();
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
