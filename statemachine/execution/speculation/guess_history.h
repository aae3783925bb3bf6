// Remembers which kinds of commands escape from their guessed routes, so that those run with all
// workers from the start. It affects only speed, so replicas may differ in it. The sequencer's core
// owns it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <unordered_map>

namespace annulus::statemachine {

class GuessHistory {
 public:
  /// Counts a command, and returns whether its guess is to be tried. The first command of a kind is
  /// not, so that a load of ever new kinds causes no rollbacks.
  bool should_try(std::uint64_t kind) {
    if (kinds_.size() > kKindsMax) kinds_.clear();
    Record& record = kinds_[kind];
    if (record.pause_left != 0) {
      --record.pause_left;
      return false;
    }
    record.credit = std::min(record.credit + 1, kCreditMax);
    if (++record.tries_since_pause == kPauseMax) record.next_pause = kPauseMin;
    return true;
  }

  /// Returns false if the kind escapes so often that it is not tried for a while.
  bool forgive_escape(std::uint64_t kind) {
    Record& record = kinds_[kind];
    if (record.credit >= kEscapeCost) {
      record.credit -= kEscapeCost;
      return true;
    }
    record = {.credit = 0,
              .pause_left = record.next_pause,
              .next_pause = std::min(4 * record.next_pause, kPauseMax)};
    return false;
  }

 private:
  static constexpr std::size_t kKindsMax = 4'096;
  /// An escape costs about what so many commands gain by running in parallel.
  static constexpr std::uint32_t kEscapeCost = 64;
  static constexpr std::uint32_t kCreditMax = 6 * kEscapeCost;
  /// Pauses are counted in commands of the kind.
  static constexpr std::uint32_t kPauseMin = 64;
  static constexpr std::uint32_t kPauseMax = 65'536;

  struct Record {
    std::uint32_t credit = kCreditMax;
    std::uint32_t pause_left = 1;
    std::uint32_t next_pause = kPauseMin;
    std::uint32_t tries_since_pause = 0;
  };

  std::unordered_map<std::uint64_t, Record> kinds_;  // It is never iterated.
};

}  // namespace annulus::statemachine
