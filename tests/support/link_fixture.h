// Link transports on a small network in memory, with a fixed latency. The test decides which
// packets are lost and which hosts run.
#pragma once

#include <gtest/gtest.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "dataplane/link/link_transport.h"

namespace annulus::support {

using Bytes = std::vector<std::byte>;

class LinkTest : public ::testing::Test {
 protected:
  static constexpr dataplane::Endpoint kGroup{0xe0000001, 7};
  static constexpr std::uint32_t kPacketBytes = 1'472;
  static constexpr Nanos kLatency = 5 * kMicrosecond;

  struct Packet {
    std::uint32_t from = 0;
    std::uint32_t to = 0;
    bool multicast = false;
    Nanos arrives = 0;
    Bytes bytes;

    /// Empty for a bare frame.
    dataplane::links::ParsedPacket parsed() const {
      dataplane::links::ParsedPacket packet;
      if (!dataplane::links::is_link_packet(bytes)) return packet;
      EXPECT_TRUE(parse_link_packet(bytes, static_cast<std::uint32_t>(bytes.size()), packet));
      return packet;
    }
    bool has_data() const { return parsed().data != nullptr; }
  };

  class Device final : public dataplane::Transport {
   public:
    Device(LinkTest& test, std::uint32_t index) : test_(test), index_(index) {}

    std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override {
      std::uint32_t count = 0;
      for (; count < frames.size() && !queue.empty() && queue.front().arrives <= now; ++count) {
        frames[count] = {address(queue.front().from), test_.slice_of(queue.front().bytes), {}};
        queue.pop_front();
      }
      return count;
    }
    void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override {
      for (dataplane::TxFrame& frame : frames) {
        Packet packet{index_, 0, frame.to.multicast(), now + kLatency,
                      joined(frame.head, frame.payload)};
        EXPECT_LE(packet.bytes.size(), kPacketBytes);
        frame.payload.reset();
        for (; packet.to < test_.hosts_.size(); ++packet.to) {
          const bool reached =
              packet.multicast ? packet.to != index_ : address(packet.to) == frame.to;
          if (reached) test_.carry(packet);
        }
      }
    }
    Status join(const dataplane::Endpoint&) override { return {}; }
    dataplane::Endpoint endpoint() const override { return address(index_); }
    std::uint32_t frame_bytes_max() const override { return kPacketBytes; }
    bool transmit_queue_full() const override { return full; }
    std::uint32_t receive_queue_frames() const override { return 128; }
    int wait_descriptor() const override { return descriptor; }

    std::deque<Packet> queue;
    bool full = false;
    int descriptor = -1;

   private:
    LinkTest& test_;
    std::uint32_t index_;
  };

  struct Host {
    Host(LinkTest& test, std::uint32_t index) : device(test, index) {}
    Device device;
    std::optional<dataplane::LinkTransport> links;
    std::vector<Bytes> received;
    bool runs = true;
    bool keeps_frames = false;
    std::vector<dataplane::RxFrame> kept;
  };

  LinkTest() {
    for (std::uint32_t i = 0; i < 5; ++i) hosts_.push_back(std::make_unique<Host>(*this, i));
    for (std::uint32_t i = 0; i < 5; ++i) restart(i);
  }

  static dataplane::Endpoint address(std::uint32_t host) { return {0x0a000001 + host, 7}; }
  static Bytes joined(std::span<const std::byte> head, const dataplane::Slice& payload) {
    Bytes bytes(head.begin(), head.end());
    bytes.insert(bytes.end(), payload.bytes().begin(), payload.bytes().end());
    return bytes;
  }
  Host& host(std::uint32_t index) { return *hosts_[index]; }
  void restart(std::uint32_t index, dataplane::LinkOptions options = {}) {
    options.incarnation = ++starts_;
    host(index).links.emplace(host(index).device, options);
  }
  dataplane::Slice slice_of(std::span<const std::byte> bytes) {
    dataplane::Slice slice = pool_.allocate();
    slice.truncate(static_cast<std::uint32_t>(bytes.size()));
    std::ranges::copy(bytes, slice.mutable_data());
    return slice;
  }
  void carry(const Packet& packet) {
    sent_.push_back(packet);
    if (!lose_ || !lose_(packet)) host(packet.to).device.queue.push_back(packet);
  }

  /// A frame that no other call returns, whose header states its size.
  Bytes make_frame(std::uint32_t bytes) {
    Bytes frame(bytes);
    for (std::uint32_t i = 0; i < bytes; ++i) frame[i] = static_cast<std::byte>(i * 7 + i / 251);
    dataplane::FrameHeader header{};
    header.sequence = ++frames_made_;
    header.payload_bytes = bytes - static_cast<std::uint32_t>(sizeof header);
    std::memcpy(frame.data(), &header, sizeof header);
    return frame;
  }
  /// Returns the frame. last_payload_ keeps a reference to what the link was given.
  Bytes send(std::uint32_t from, const dataplane::Endpoint& to, std::uint32_t bytes,
             dataplane::Priority priority = dataplane::Priority::kNormal) {
    Bytes frame = make_frame(bytes);
    const std::span<const std::byte> all(frame);
    last_payload_ = slice_of(all.subspan(sizeof(dataplane::FrameHeader)));
    dataplane::TxFrame tx{to, all.first(sizeof(dataplane::FrameHeader)), last_payload_, priority};
    host(from).links->transmit(now_, {&tx, 1});
    return frame;
  }
  bool link_holds_last_payload() const { return last_payload_.buffer()->references.load() > 1; }

  void poll(Host& each) {
    std::array<dataplane::RxFrame, 8> frames;
    while (const std::uint32_t count = each.links->receive(now_, frames)) {
      for (dataplane::RxFrame& frame : std::span(frames).first(count)) {
        each.received.push_back(joined(frame.head.bytes(), frame.payload));
        if (each.keeps_frames) each.kept.push_back(std::move(frame));
      }
    }
  }
  /// Hosts are polled only when a packet arrives or their deadline says so.
  void run(Nanos time) {
    for (const Nanos end = now_ + time; now_ < end;) {
      Nanos next = end;
      for (const auto& each : hosts_) {
        if (!each->runs) continue;
        poll(*each);
        next = std::min(next, each->links->flush(now_));
      }
      for (const auto& each : hosts_) {
        const auto& queue = each->device.queue;
        if (each->runs && !queue.empty()) next = std::min(next, queue.front().arrives);
      }
      now_ = std::max(next, now_ + 1);
    }
  }
  /// Lets the link measure its round trip and open its window, and forgets what that sent.
  void warm_up(std::uint32_t from, const dataplane::Endpoint& to) {
    for (int i = 0; i < 8; ++i) send(from, to, 60'000);
    run(5 * kMillisecond);
    for (const auto& each : hosts_) each->received.clear();
    sent_.clear();
  }
  std::size_t data_packets(std::uint32_t to) const {
    return static_cast<std::size_t>(std::ranges::count_if(
        sent_, [&](const Packet& packet) { return packet.to == to && packet.has_data(); }));
  }
  std::uint64_t count(std::uint32_t index, dataplane::LinkCounter which) {
    return host(index).links->link_counters()[which].get();
  }

  dataplane::BufferPool pool_{8'192, 65'536};
  std::vector<std::unique_ptr<Host>> hosts_;
  std::function<bool(const Packet&)> lose_;
  std::vector<Packet> sent_;
  dataplane::Slice last_payload_;
  Nanos now_ = kSecond;
  std::uint64_t starts_ = 0;
  std::uint64_t frames_made_ = 0;
};

}  // namespace annulus::support
