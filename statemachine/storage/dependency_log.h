// The dependency log of "High Performance Recovery for Parallel State Machine Replication" (ICDCS
// 2017), for the recovery modes `speedy` and `ondemand`. With each cut, the store keeps a sparse
// bitmap of the keys that were written. After a restart, a command whose keys are in none of these
// may run on an image whose tail has not been replayed yet.
//
// A tick of the clock touches every class. A command passes it if the class has nothing that
// expires, and neither the command nor a pending one depends on the clock.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/wire_int.h"
#include "statemachine/storage/cut.h"
#include "statemachine/storage/unit_table.h"

namespace annulus::statemachine {

class DependencyLog {
 public:
  /// One bit of a stored bitmap.
  struct Mark {
    u32le key_class;  // a ClassId
    u32le key;        // a hash of the key, or kAllKeys
  };
  static constexpr std::uint32_t kAllKeys = 0;
  // From level 6 on, these two also say that a piece has a tick, or a write that depends on
  // the clock. Earlier releases would take them for keys alone.
  static constexpr std::uint32_t kTick = 1;
  static constexpr std::uint32_t kTimedWrite = 2;

  /// The marks of each cut begin with this one, so that no cut has an empty log.
  static Mark first_mark(bool marks_ticks) { return {0U, marks_ticks ? kTick : kAllKeys}; }
  /// Appends the marks of one key class's piece. `ticks` is null if these count as writes of all
  /// keys. Any thread may call it.
  static void describe(const Service& service, const LoadSupport* ticks, ClassId id,
                       std::span<const std::byte> piece, std::vector<Mark>& marks);

  void clear();
  /// Takes marks as describe() made them.
  void add_stored(const UnitTable& units, std::span<const std::byte> marks);
  void add_all_keys(std::uint32_t unit) { pending(unit).has_all_keys = true; }
  void add_tick(std::uint32_t unit) { pending(unit).has_tick = true; }
  /// Returns true if the command conflicts with nothing that is pending in its class. Otherwise it
  /// becomes pending itself. Nobody may be changing the class.
  bool admit(const Service& service, const UnitTable& units, std::uint32_t unit,
             std::span<const std::byte> body);

 private:
  /// Four million pending keys make about one other key in thirty wait.
  static constexpr std::uint32_t kBits = 1U << 27U;

  struct Pending {
    bool has_all_keys = false;
    bool has_tick = false;
    bool has_timed_command = false;
  };

  std::vector<bool>::reference bit(std::uint32_t key);
  Pending& pending(std::uint32_t unit);

  std::vector<bool> keys_;
  std::vector<Pending> pending_;   // by unit
  bool has_unmarked_cut_ = false;  // Any of its writes may depend on the clock.
};

}  // namespace annulus::statemachine
