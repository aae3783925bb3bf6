#include "dataplane/offload/sender_stage.h"

#include <algorithm>
#include <utility>

namespace annulus::dataplane {

SenderStage::Outlet& SenderStage::add_outlet(std::unique_ptr<Transport> device) {
  CHECK(device != nullptr);
  Outlet& outlet = *outlets_.emplace_back(std::make_unique<Outlet>());
  outlet.device = std::move(device);
  return outlet;
}

PollResult SenderStage::poll(Nanos now, std::uint32_t budget) {
  PollResult result{0, kNever};
  for (const std::unique_ptr<Outlet>& outlet : outlets_) {
    if (outlet->device == nullptr) continue;
    if (outlet->lane.is_closed()) [[unlikely]] {
      outlet->lane.finish(*outlet->device, now);
      outlet->device.reset();
      continue;
    }
    result.work += outlet->lane.send(*outlet->device, now, budget);
    result.deadline = std::min(result.deadline, outlet->device->flush(now));
  }
  return result;
}

}  // namespace annulus::dataplane
