// Takes the place of a replica's state when a checkpoint of arbitrary bytes is opened.
#pragma once

#include <vector>

#include "recovery/store/checkpoint_sink.h"

namespace annulus::support {

class Restored final : public recovery::CheckpointSink {
 public:
  void begin(const recovery::CheckpointHead& /*head*/) override { segments.clear(); }
  Status add(const recovery::CheckpointSegment& segment,
             std::span<const std::byte> bytes) override {
    if (segment.service != served) return Error{"no such service"};
    segments.emplace_back(bytes.begin(), bytes.end());
    return {};
  }
  Status end() override { return {}; }
  void give_up() override { segments.clear(); }

  std::vector<std::vector<std::byte>> segments;
  std::uint8_t served = 1;
};

}  // namespace annulus::support
