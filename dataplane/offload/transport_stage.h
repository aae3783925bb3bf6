// Runs a transport on a core of its own, so that its cipher and its driver take no time from the
// role that uses it. The role gets another Transport, which only exchanges frames with this stage.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <utility>

#include "dataplane/offload/send_lane.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

class TransportStage final : public Stage {
 public:
  /// `device` carries single packets, and has joined its groups.
  explicit TransportStage(std::unique_ptr<Transport> device) : device_(std::move(device)) {}

  /// Returns the transport for the role, which shares the ownership of the stage. Call it once.
  static std::unique_ptr<Transport> make_front(std::shared_ptr<TransportStage> stage);

  PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "transport"; }

 private:
  class Front;
  static constexpr std::uint32_t kBurstFrames = 32;
  static constexpr std::uint32_t kReceivedMax = 256;

  std::uint32_t receive(Nanos now, std::uint32_t budget);
  void close(Nanos now);

  std::unique_ptr<Transport> device_;  // It is null once the role has ended.
  SendLane lane_;
  SpscRing<RxFrame> received_{kReceivedMax};
  std::array<RxFrame, kBurstFrames> arriving_;
  std::atomic<bool> wants_muting_{false};  // The role writes it, and it guards no other memory.
  bool is_muted_ = false;
};

}  // namespace annulus::dataplane
