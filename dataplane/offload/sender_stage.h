// Seals and sends packets for the roles of a server, on a core of its own. A server may have
// several of these stages, and each role reaches them through a SpreadingTransport.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/offload/send_lane.h"
#include "dataplane/stage.h"

namespace annulus::dataplane {

class SenderStage final : public Stage {
 public:
  /// What the stage does for one role.
  struct Outlet {
    SendLane lane;
    /// It comes from Transport::make_sender(), and is null once the role has ended.
    std::unique_ptr<Transport> device;
  };

  /// `number` counts the server's sender stages from 0.
  explicit SenderStage(std::uint32_t number) : name_(name_of(number)) {}
  static std::string name_of(std::uint32_t number) {
    return number == 0 ? "sender" : "sender" + std::to_string(number + 1);
  }

  /// Start-up only. The outlet lives as long as the stage.
  Outlet& add_outlet(std::unique_ptr<Transport> device);

  PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return name_.c_str(); }

 private:
  const std::string name_;
  std::vector<std::unique_ptr<Outlet>> outlets_;
};

}  // namespace annulus::dataplane
