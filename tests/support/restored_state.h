// Takes the place of a replica's worker when a checkpoint is opened.
#pragma once

#include <vector>

#include "statemachine/storage/state_image.h"

namespace annulus::support {

/// What a replica gets back before it executes.
class Restored final : public statemachine::StateSink {
 public:
  void begin() override { first.clear(), answers.clear(); }
  Status add(std::uint8_t service, std::span<const std::byte> segment) override {
    if (service != served) return Error{"no such service"};
    first.emplace_back(segment.begin(), segment.end());
    return {};
  }
  Status add_answers(std::uint8_t /*service*/, std::span<const std::byte> segment) override {
    answers.emplace_back(segment.begin(), segment.end());
    return {};
  }
  Status end() override { return {}; }
  void give_up() override { begin(); }

  std::vector<std::vector<std::byte>> first;
  std::vector<std::vector<std::byte>> answers;
  std::uint8_t served = 1;
};

}  // namespace annulus::support
