// The record that a built-in service keeps of which keys its commands combine, so that an operator
// learns what a split would break. It is not replicated state: it differs between replicas, and no
// result may depend on it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>

#include "statemachine/batch.h"

namespace annulus::statemachine {

/// The file in a replica's directory that has the saved record.
constexpr std::string_view kCombinationFile = "combined-keys";

class CombinationObserver {
 public:
  /// The worker `owner` has just executed these parts of an atomic group.
  virtual void on_atomic_group(std::uint32_t owner, const AtomicHead& head,
                               std::span<const AtomicCommand> parts) = 0;

  // One other thread makes the following calls, while commands are executed.
  /// Sets the calendar time, at least once a second.
  virtual void set_time(std::uint64_t now_s) = 0;
  /// It changes whenever the record gains more than counts and times.
  virtual std::uint64_t version() const = 0;
  /// Returns lines of printable text.
  virtual std::string save() const = 0;
  /// Adds a saved record. Returns false, and adds nothing, if the text is damaged.
  virtual bool load(std::string_view text) = 0;

 protected:
  ~CombinationObserver() = default;
};

}  // namespace annulus::statemachine
