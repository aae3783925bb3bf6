// Keeps a replica from executing the commands of a program's own services that another build of the
// program may have executed and answered, because an edit would change acknowledged results. It
// withholds the first such value, and the Recoverer asks the peers for a root that contains it.
// The network stage's core owns it.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <utility>
#include <vector>

#include "consensus/learner/delivery.h"
#include "statemachine/batch/batch_scanner.h"

namespace annulus::recovery {

class ReplayGuard {
 public:
  /// A replica that knows of no other build replays the logs if no peer helps for this long.
  static constexpr Nanos kPeerPatience = 5 * kSecond;

  struct Options {
    std::vector<std::uint8_t> services = {};  // Without any, nothing is guarded.
    /// Another build is known to have run here. Otherwise the replica is new, and cannot tell.
    bool is_strict = false;
    /// The other build's commands end here, or where the order ends at this start if that is
    /// earlier.
    std::optional<consensus::Instance> old_below = {};
    /// Is called once, before the first value from `old_below` on is executed.
    std::function<void(consensus::Instance old_below)> on_passed = {};
    /// Is called at most once, when a strict guard has found no peer for kPeerPatience.
    std::function<void()> on_stuck = {};
  };

  explicit ReplayGuard(Options options) : options_(std::move(options)) {}

  bool is_active() const { return !options_.services.empty(); }
  bool is_strict() const { return is_active() && options_.is_strict; }
  /// Unlike is_strict(), this stays true once the other build's commands have been passed.
  bool knows_other_build() const { return knows_other_build_; }
  bool is_withholding() const { return withheld_.has_value(); }
  bool is_stuck() const { return is_stuck_ && is_withholding(); }
  /// The instance that a peer's root has to reach, while a value is withheld.
  consensus::Instance needed_root() const { return needed_root_; }

  /// Says where the order ends. Only the first call counts.
  void on_order_end(consensus::Instance below);
  /// Returns false if it has taken the value. No further one may be offered while it has that.
  bool admits(consensus::Delivery& delivery, consensus::Instance decided_below);
  /// Returns the withheld value if it may be executed after all. `has_hope` says that a peer has
  /// promised a root, and `is_alone` that the replica has no peers.
  std::optional<consensus::Delivery> poll(bool has_hope, bool is_alone, Nanos now);
  /// Call it when the engine is going to get a root instead of the withheld value.
  void drop_withheld();

  /// Returns true if executing the value may run the code of one of these services.
  bool executes(std::span<const std::byte> value, std::span<const std::uint8_t> services);

 private:
  bool is_old(consensus::Instance instance) const {
    return !options_.old_below || instance < *options_.old_below;
  }
  void end(consensus::Instance old_below);

  Options options_;
  bool knows_other_build_ = is_strict();
  std::unique_ptr<statemachine::BatchScanner> scanner_;  // Most replicas never need one.
  std::optional<consensus::Delivery> withheld_;
  consensus::Instance needed_root_{};
  Nanos hopeless_since_ = kNever;
  bool knows_order_end_ = false;
  bool is_stuck_ = false;
};

}  // namespace annulus::recovery
