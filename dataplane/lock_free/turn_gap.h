// Lets another thread use what a core owns, in a gap between two of the core's turns. This is for
// rare events, such as an operator's command. The core never waits: it skips its turns meanwhile.
#pragma once

#include <atomic>
#include <thread>

namespace annulus::dataplane {

class TurnGap {
 public:
  /// The core's turn lasts as long as this object, and takes place only if it converts to true.
  class Turn {
   public:
    explicit Turn(TurnGap& gap) : gap_(gap), has_begun_(gap.begin_turn()) {}
    Turn(const Turn&) = delete;
    Turn& operator=(const Turn&) = delete;
    ~Turn() { gap_.end_turn(); }
    explicit operator bool() const { return has_begun_; }

   private:
    TurnGap& gap_;
    const bool has_begun_;
  };

  /// For the core. end_turn() has to follow, whatever it returns.
  bool begin_turn() {
    is_in_turn_.store(true);
    return !is_open_.load();
  }
  void end_turn() { is_in_turn_.store(false, std::memory_order_release); }

  /// Waits for the end of the core's turn, and keeps it from beginning another one until close().
  /// Only one thread at a time may have the gap open.
  void open() {
    is_open_.store(true);
    while (is_in_turn_.load()) std::this_thread::yield();
  }
  void close() { is_open_.store(false, std::memory_order_release); }

 private:
  // Each side sets its flag and then reads the other's, both sequentially consistent, so at least
  // one of them sees the other. Clearing a flag publishes what that side has written.
  std::atomic<bool> is_in_turn_{false};
  std::atomic<bool> is_open_{false};
};

}  // namespace annulus::dataplane
