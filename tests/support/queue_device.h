// A device whose datagrams a test or a fuzzer carries by hand.
#pragma once

#include <cstddef>
#include <deque>
#include <memory>
#include <vector>

#include "dataplane/transport.h"

namespace annulus::support {

struct QueuedDatagram {
  dataplane::Endpoint from;
  dataplane::Endpoint to;
  std::vector<std::byte> bytes;
};
using DatagramQueue = std::deque<QueuedDatagram>;

/// Receives from `in`, and appends what it sends to `out`. Both outlive it.
class QueueDevice final : public dataplane::Transport {
 public:
  QueueDevice(const dataplane::Endpoint& endpoint, DatagramQueue& in, DatagramQueue& out)
      : endpoint_(endpoint), in_(in), out_(out) {}

  std::uint32_t receive(Nanos /*now*/, std::span<dataplane::RxFrame> frames) override {
    std::uint32_t count = 0;
    for (; count < frames.size() && !in_.empty(); in_.pop_front()) {
      frames[count++] = {in_.front().from, dataplane::copy_to_heap(in_.front().bytes), {}};
    }
    return count;
  }
  void transmit(Nanos /*now*/, std::span<dataplane::TxFrame> frames) override {
    for (dataplane::TxFrame& frame : frames) {
      out_.push_back({endpoint_, frame.to, {frame.head.begin(), frame.head.end()}});
      std::vector<std::byte>& bytes = out_.back().bytes;
      bytes.insert(bytes.end(), frame.payload.bytes().begin(), frame.payload.bytes().end());
      CHECK(bytes.size() <= frame_bytes_max());
      frame.payload.reset();
    }
  }
  std::unique_ptr<Transport> make_sender() override {
    return std::make_unique<QueueDevice>(endpoint_, in_, out_);
  }
  Status join(const dataplane::Endpoint& /*group*/) override { return {}; }
  dataplane::Endpoint endpoint() const override { return endpoint_; }
  std::uint32_t frame_bytes_max() const override { return 1'472; }
  void mute_groups(bool muted) override { is_muted = muted; }

  bool is_muted = false;

 private:
  const dataplane::Endpoint endpoint_;
  DatagramQueue& in_;
  DatagramQueue& out_;
};

}  // namespace annulus::support
