// The dependency log of "High Performance Recovery for Parallel State Machine Replication" (ICDCS
// 2017), for the recovery modes `speedy` and `ondemand`. With each cut, the store keeps a sparse
// bitmap of the keys that were written. After a restart, a command whose keys are in none of these
// may run on an image whose tail has not been replayed yet.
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

  /// Appends the marks of one key class's piece. Any thread may call it.
  static void describe(const Service& service, ClassId id, std::span<const std::byte> piece,
                       std::vector<Mark>& marks);

  void clear();
  /// Takes marks as describe() made them.
  void add_stored(const UnitTable& units, std::span<const std::byte> marks);
  void add_all_keys(std::uint32_t unit);
  /// Returns true if the command conflicts with nothing that is pending in its class. Otherwise it
  /// becomes pending itself.
  bool admit(const Service& service, std::uint32_t unit, std::span<const std::byte> body);

 private:
  /// Four million pending keys make about one other key in thirty wait.
  static constexpr std::uint32_t kBits = 1U << 27U;

  std::vector<bool>::reference bit(std::uint32_t key);

  std::vector<bool> keys_;
  std::vector<bool> all_keys_;  // by unit
};

}  // namespace annulus::statemachine
