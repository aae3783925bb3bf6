// Which worker executes the commands of which key classes of a service: each has a stretch of
// neighbouring ones, whose ends move so that all are equally busy. Part of the worker.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

class Ownership {
 public:
  Ownership(std::uint32_t key_classes, std::uint32_t workers);

  std::uint32_t key_classes() const { return static_cast<std::uint32_t>(owners_.size()); }
  std::uint32_t owner_of(std::uint32_t key_class) const { return owners_[key_class]; }
  /// Those of a worker; none if the first is above the last.
  KeyClasses classes_of(std::uint32_t owner) const;
  /// Notes a command of the class.
  void count(std::uint32_t key_class) { ++load_[key_class]; }

  /// Finds the ends that give each worker its share of the load, as it was lately. False: those in
  /// use do about as well.
  bool plan(std::span<const std::uint32_t> shares);
  /// Takes up what was planned. Nothing is being executed.
  void move() { owners_.swap(planned_); }

 private:
  std::vector<std::uint8_t> owners_;   // by class, ascending
  std::vector<std::uint8_t> planned_;  // the same
  std::vector<std::uint32_t> load_;    // by class
};

}  // namespace annulus::statemachine
