// Tells, without a clock, whether a proxy has read the settings since something happened. All
// threads of the proxy use the one in SharedState.
#pragma once

#include <atomic>
#include <cstdint>

namespace annulus::proxy {

class SettingsReadings {
 public:
  /// Stands for a point in time. Only the readings that begin later confirm it.
  enum class Ticket : std::uint64_t {};

  Ticket take_ticket() const { return Ticket{begun_.load()}; }
  /// Whether the proxy has all changes that were answered before the ticket was taken.
  bool is_confirmed(Ticket ticket) const {
    return finished_.load() > static_cast<std::uint64_t>(ticket);
  }

  /// Call it before a reading is sent. It returns the number for finish().
  std::uint64_t begin() { return ++begun_; }
  /// Call it once the answer has been applied to all threads.
  void finish(std::uint64_t number) {
    std::uint64_t known = finished_.load();
    while (known < number && !finished_.compare_exchange_weak(known, number)) {
    }
    is_silent_ = false;
  }

  /// Whether a reading has been waited for in vain, and none has been answered since.
  bool is_silent() const { return is_silent_; }
  void on_silence() { is_silent_ = true; }

 private:
  std::atomic<std::uint64_t> begun_{0};     // begin() pairs with take_ticket().
  std::atomic<std::uint64_t> finished_{0};  // finish() pairs with is_confirmed().
  std::atomic<bool> is_silent_{false};      // It publishes nothing.
};

}  // namespace annulus::proxy
