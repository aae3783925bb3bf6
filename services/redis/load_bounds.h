// The bounds of a command that runs while the state is still being loaded (load_support.h). Unlike
// a guessed script it has all classes of its route, so it chooses the same internal keys as ever.
// But it stops before it touches a class that is missing, or grows beyond the room.
#pragma once

#include <algorithm>
#include <cstdint>
#include <utility>

#include "services/kv/table/kv_table.h"
#include "statemachine/execution/loading/load_support.h"

namespace annulus::statemachine::kv::redis {

class LoadBounds {
 public:
  void limit_to(PartialState* state) { state_ = state; }
  bool is_limited() const { return state_ != nullptr; }

  /// Begins a command whose owner has `weight`.
  void begin(std::int64_t weight) {
    is_active_ = true;
    weight_before_ = weight;
    growth_ = 0;
    for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
      missing_[c] = state_->classes[c] != PartialState::Presence::kReady;
    }
  }
  void end() {
    is_active_ = false;
    missing_.reset();
    state_->room -= growth_;
  }

  bool is_active() const { return is_active_; }
  bool has_stopped() const { return is_active_ && state_->has_stopped; }
  /// It is empty unless a command is active.
  const ClassSet& missing() const { return missing_; }
  bool is_plain(std::uint32_t key_class) const {
    return state_->classes[key_class] == PartialState::Presence::kMissingPlain;
  }

  /// Stops the command if the class is missing.
  void require(std::uint32_t key_class) {
    if (!missing_[key_class]) return;
    state_->has_stopped = true;
    state_->awaited.push_back(key_class);
  }
  /// Call this before doing what needs the whole state. If it returns true, that must not be done.
  bool stop() {
    if (is_active_) state_->has_stopped = true;
    return is_active_;
  }
  /// Stops, and returns true, if the owner's weight may not grow to `weight`. A room of 0 may hide
  /// that the state is above its limit, where even a write that adds nothing is refused.
  bool stop_above(std::int64_t weight) {
    if (!is_active_) return false;
    const auto growth = static_cast<std::uint64_t>(std::max(weight - weight_before_, {}));
    if (growth >= state_->room) return stop();
    growth_ = std::max(growth_, growth);
    return false;
  }

 private:
  PartialState* state_ = nullptr;
  bool is_active_ = false;
  ClassSet missing_;
  std::int64_t weight_before_ = 0;
  std::uint64_t growth_ = 0;
};

}  // namespace annulus::statemachine::kv::redis
