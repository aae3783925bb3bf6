// One transport for several clients of one core: each gets the frames that answer it, and those
// that are for all.
#pragma once

#include <cstdint>
#include <deque>
#include <memory>
#include <vector>

#include "dataplane/transport.h"

namespace annulus::statemachine {

class LaneTransports {
 public:
  /// `epochs`: the one under which each client sends.
  LaneTransports(dataplane::Transport& transport, const std::vector<std::uint64_t>& epochs);
  LaneTransports(const LaneTransports&) = delete;
  LaneTransports& operator=(const LaneTransports&) = delete;
  ~LaneTransports();

  dataplane::Transport& lane(std::size_t index);
  /// Some client has not taken yet what came for it.
  bool any_waiting() const;

 private:
  class Lane;
  /// Receives one burst, and hands it out. False: there was less than a burst.
  bool fetch(Nanos now);

  dataplane::Transport& transport_;
  std::vector<std::unique_ptr<Lane>> lanes_;
};

}  // namespace annulus::statemachine
