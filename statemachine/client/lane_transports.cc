#include "statemachine/client/lane_transports.h"

#include <algorithm>
#include <array>

#include "consensus/wire/clock_messages.h"
#include "consensus/wire/hint_messages.h"
#include "consensus/wire/long_reply_messages.h"
#include "consensus/wire/messages.h"
#include "dataplane/frame.h"

namespace annulus::statemachine {
namespace {

/// What a client does not take in time is lost to it, as on a network.
constexpr std::size_t kWaitingMax = 4'096;
constexpr std::size_t kBurst = 32;

/// The epoch of the client that a frame answers; 0: it concerns all.
std::uint64_t answered_epoch(const dataplane::RxFrame& frame) {
  using consensus::MessageType;
  const std::span<const std::byte> bytes = frame.head.bytes();
  if (bytes.size() < sizeof(dataplane::FrameHeader)) return 0;
  const auto& header = *reinterpret_cast<const dataplane::FrameHeader*>(bytes.data());
  const std::span<const std::byte> message = bytes.subspan(sizeof header);
  const auto type = static_cast<MessageType>(header.type);
  if (type == MessageType::kSubmitAck && message.size() >= sizeof(consensus::SubmitAck)) {
    return reinterpret_cast<const consensus::SubmitAck*>(message.data())->epoch;
  }
  if (type == MessageType::kHints && message.size() >= sizeof(consensus::Hints)) {
    return reinterpret_cast<const consensus::Hints*>(message.data())->epoch;
  }
  if (type == MessageType::kReplyChunk && message.size() >= sizeof(consensus::ReplyChunk)) {
    return reinterpret_cast<const consensus::ReplyChunk*>(message.data())->epoch;
  }
  if (type == MessageType::kClockAnswer && message.size() >= sizeof(consensus::ClockAnswer)) {
    return reinterpret_cast<const consensus::ClockAnswer*>(message.data())->epoch;
  }
  // A stale reply begins as any does.
  const bool reply = type == MessageType::kReply || type == MessageType::kStaleReply;
  if (reply && message.size() >= sizeof(consensus::Reply)) {
    return reinterpret_cast<const consensus::Reply*>(message.data())->value.epoch;
  }
  return 0;
}

}  // namespace

class LaneTransports::Lane final : public dataplane::Transport {
 public:
  Lane(LaneTransports& all, std::uint64_t epoch) : all_(all), epoch_(epoch) {}

  std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override {
    while (waiting_.size() < frames.size() && all_.fetch(now)) continue;
    // A packet that one lane reads may give another room on its link, so all count it as work.
    constexpr auto kPackets = dataplane::TransportCounter::kRxFrames;
    counters_[kPackets].set(all_.transport_.counters()[kPackets].get());
    const std::size_t count = std::min(frames.size(), waiting_.size());
    for (std::size_t i = 0; i < count; ++i) {
      frames[i] = std::move(waiting_.front());
      waiting_.pop_front();
    }
    return static_cast<std::uint32_t>(count);
  }
  void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override {
    all_.transport_.transmit(now, frames);
  }
  Nanos flush(Nanos now) override { return all_.transport_.flush(now); }
  dataplane::LinkState link_state(const dataplane::Endpoint& peer) const override {
    return all_.transport_.link_state(peer);
  }
  Status join(const dataplane::Endpoint& group) override { return all_.transport_.join(group); }
  dataplane::Endpoint endpoint() const override { return all_.transport_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return all_.transport_.frame_bytes_max(); }
  int wait_descriptor() const override { return all_.transport_.wait_descriptor(); }

  std::uint64_t epoch() const { return epoch_; }
  bool waiting() const { return !waiting_.empty(); }
  void push(dataplane::RxFrame frame) {
    if (waiting_.size() < kWaitingMax) waiting_.push_back(std::move(frame));
  }

 private:
  LaneTransports& all_;
  const std::uint64_t epoch_;
  std::deque<dataplane::RxFrame> waiting_;
};

LaneTransports::LaneTransports(dataplane::Transport& transport,
                               const std::vector<std::uint64_t>& epochs)
    : transport_(transport) {
  for (const std::uint64_t epoch : epochs) lanes_.push_back(std::make_unique<Lane>(*this, epoch));
}

LaneTransports::~LaneTransports() = default;

dataplane::Transport& LaneTransports::lane(std::size_t index) { return *lanes_[index]; }

bool LaneTransports::any_waiting() const {
  return std::ranges::any_of(lanes_, [](const auto& lane) { return lane->waiting(); });
}

bool LaneTransports::fetch(Nanos now) {
  std::array<dataplane::RxFrame, kBurst> frames;
  const std::uint32_t count = transport_.receive(now, frames);
  for (std::uint32_t i = 0; i < count; ++i) {
    const std::uint64_t epoch = answered_epoch(frames[i]);
    for (const auto& lane : lanes_) {
      if (epoch == 0) lane->push(frames[i]);
      if (epoch == lane->epoch()) lane->push(std::move(frames[i]));
    }
  }
  return count == frames.size();
}

}  // namespace annulus::statemachine
