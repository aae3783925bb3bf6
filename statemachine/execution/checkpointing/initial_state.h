// A copy of the segments that a service was constructed with. A replica that replays the order from
// its beginning has to start from them, as a new process would.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/service.h"

namespace annulus::statemachine {

class InitialState {
 public:
  InitialState() = default;
  explicit InitialState(const SegmentStore& store) {
    for (std::uint32_t id = 0; id < store.id_end(); ++id) {
      if (!store.live(SegmentId{id})) continue;
      const std::span<const std::byte> bytes = store.bytes(SegmentId{id});
      segments_.emplace_back(bytes.begin(), bytes.end());
    }
  }

  /// Replaces all state of the service from which the copy was taken.
  Status restore(Service& service) const {
    service.segments().clear();
    for (const std::vector<std::byte>& bytes : segments_) {
      if (Status sound = service.segments().verify(bytes); !sound) return sound;
      const std::optional<SegmentId> id = service.segments().install(bytes);
      CHECK(id.has_value());
      if (Status taken = service.on_segment_installed(*id); !taken) return taken;
    }
    return service.on_segments_installed();
  }

 private:
  std::vector<std::vector<std::byte>> segments_;
};

}  // namespace annulus::statemachine
