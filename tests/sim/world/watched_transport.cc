#include "tests/sim/world/watched_transport.h"

#include <memory>

namespace annulus::sim {
namespace {

void assign_bytes(std::vector<std::byte>& bytes, const dataplane::TxFrame& frame) {
  bytes.assign(frame.head.begin(), frame.head.end());
  bytes.insert(bytes.end(), frame.payload.bytes().begin(), frame.payload.bytes().end());
}

dataplane::AuthOptions watched_options(const Intruder& intruder, bool encrypt, Rng rng) {
  dataplane::AuthOptions options{intruder.keyring(), intruder.cluster()};
  for (std::byte& byte : options.salt) byte = static_cast<std::byte>(rng.next());
  options.encrypt = encrypt;
  options.buffers = 8'192;
  return options;
}

std::uint64_t refused_unverified(const dataplane::AuthCounters& counters) {
  using dataplane::AuthCounter;
  std::uint64_t sum = 0;
  for (const AuthCounter cause :
       {AuthCounter::kDropMalformed, AuthCounter::kDropWireVersion, AuthCounter::kDropNoSecret,
        AuthCounter::kDropUnknownKey, AuthCounter::kDropMisdirected, AuthCounter::kDropBadTag,
        AuthCounter::kDropOverBudget}) {
    sum += counters[cause].get();
  }
  return sum;
}

}  // namespace

/// The device as the authenticated transport sees it.
class WatchedTransport::Wire final : public dataplane::Transport {
 public:
  Wire(WatchedTransport& owner, Transport& device) : owner_(owner), device_(device) {}

  std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override {
    std::uint32_t count = 0;
    Intruder::Datagram injected;
    while (count < frames.size() && owner_.intruder_.next_for(endpoint(), injected)) {
      frames[count++] = {injected.from, dataplane::copy_to_heap(injected.bytes), {}};
      if (injected.is_forged) ++owner_.forgeries_;
    }
    return count + device_.receive(now, frames.subspan(count));
  }
  void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override {
    for (const dataplane::TxFrame& frame : frames) {
      assign_bytes(sealed_, frame);
      owner_.intruder_.on_sent(endpoint(), frame.to, owner_.content_, sealed_);
    }
    device_.transmit(now, frames);
  }

  Nanos flush(Nanos now) override { return device_.flush(now); }
  bool transmit_queue_full() const override { return device_.transmit_queue_full(); }
  std::uint32_t receive_queue_frames() const override { return device_.receive_queue_frames(); }
  Status join(const Endpoint& group) override { return device_.join(group); }
  Endpoint endpoint() const override { return device_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return device_.frame_bytes_max(); }
  void register_counters(dataplane::Registry& registry, const std::string& node) const override {
    device_.register_counters(registry, node);
  }

 private:
  WatchedTransport& owner_;
  Transport& device_;
  std::vector<std::byte> sealed_;
};

WatchedTransport::WatchedTransport(SimNetwork& network, Transport& device, Intruder& intruder,
                                   bool encrypt, Rng rng)
    : network_(network),
      intruder_(intruder),
      start_(intruder.on_start(device.endpoint())),
      inner_(std::make_unique<Wire>(*this, device), watched_options(intruder, encrypt, rng)) {}

std::uint32_t WatchedTransport::receive(Nanos now, std::span<dataplane::RxFrame> frames) {
  if (!clock_ahead_) clock_ahead_ = now - network_.now();
  const std::uint32_t count = inner_.receive(now, frames);
  for (const dataplane::RxFrame& frame : frames.first(count)) {
    if (dataplane::auth::parse_notice(frame.head.bytes()) != nullptr) continue;
    intruder_.on_accepted(frame, endpoint(), start_, now - network_.now() != clock_ahead_);
  }
  if (refused_unverified(inner_.auth_counters()) < forgeries_) {
    intruder_.fail(to_string(endpoint()) + " did not count a forged datagram as dropped");
  }
  return count;
}

void WatchedTransport::transmit(Nanos now, std::span<dataplane::TxFrame> frames) {
  for (dataplane::TxFrame& frame : frames) {
    assign_bytes(content_, frame);
    inner_.transmit(now, {&frame, 1});
  }
  content_.clear();
}

}  // namespace annulus::sim
