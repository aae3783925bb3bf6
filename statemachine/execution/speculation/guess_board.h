// What the workers tell each other about commands whose routes are only guessed
// (OwnedService::guess_route()). What follows such a command in the order is tentative until all
// workers have passed it. If it escapes from its guess, all workers go back to it and stop there,
// and the EscapeHandler executes it.
#pragma once

#include <algorithm>
#include <atomic>
#include <compare>
#include <cstdint>
#include <vector>

#include "statemachine/batch.h"

namespace annulus::statemachine {

/// Where a command is: the position of its descriptor in the ring, and its index in the batch.
class CommandPlace {
 public:
  constexpr CommandPlace() = default;
  constexpr CommandPlace(std::uint64_t position, std::uint32_t index)
      : bits_(position << kIndexBits | index) {}

  std::uint64_t position() const { return bits_ >> kIndexBits; }
  std::uint32_t index() const { return bits_ & ((1U << kIndexBits) - 1); }
  auto operator<=>(const CommandPlace&) const = default;

 private:
  static constexpr std::uint32_t kIndexBits = 11;
  static_assert(kCommandsPerBatchMax < 1U << kIndexBits);

  std::uint64_t bits_ = 0;
};

/// It lies behind every command.
constexpr CommandPlace kNowhere{~std::uint64_t{0}, 0};

/// All stores are releases, which pair with the acquiring loads of the same variables.
class GuessBoard {
 public:
  explicit GuessBoard(std::uint32_t workers) : workers_(workers) {}

  /// The worker has executed all its commands below `place`, and none of them has escaped.
  void set_reached(std::uint32_t worker, CommandPlace place) {
    workers_[worker].reached.store(place, std::memory_order_release);
  }
  /// No command below this place can escape any more.
  CommandPlace reached_by_all() const {
    CommandPlace slowest = kNowhere;
    for (const Progress& worker : workers_) {
      slowest = std::min(slowest, worker.reached.load(std::memory_order_acquire));
    }
    return slowest;
  }

  /// Only the earliest escape is kept, because the later ones are rolled back and tried again.
  void report_escape(CommandPlace place) {
    for (CommandPlace known = escape();
         place < known &&
         !escape_.compare_exchange_weak(known, place, std::memory_order_acq_rel);) {
    }
  }
  /// Returns kNowhere if there is none.
  CommandPlace escape() const { return escape_.load(std::memory_order_acquire); }

  /// The worker has committed all that precedes the escape, and rolled back all that follows it. It
  /// touches neither descriptors nor services while escape() stays the same.
  void set_stopped(std::uint32_t worker, CommandPlace place) {
    workers_[worker].stopped.store(place, std::memory_order_release);
  }
  bool have_all_stopped(CommandPlace place) const {
    return std::ranges::all_of(workers_, [place](const Progress& worker) {
      return worker.stopped.load(std::memory_order_acquire) == place;
    });
  }
  void resume_workers() { escape_.store(kNowhere, std::memory_order_release); }

 private:
  struct alignas(64) Progress {
    std::atomic<CommandPlace> reached{CommandPlace()};
    std::atomic<CommandPlace> stopped{kNowhere};
  };

  alignas(64) std::atomic<CommandPlace> escape_{kNowhere};
  std::vector<Progress> workers_;
};

}  // namespace annulus::statemachine
