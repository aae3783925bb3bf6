// The bounds of a script that runs beside other workers, on the guess that it stays with the owners
// of its KEYS (OwnedService::guess_route()). Whatever would cross them makes the script escape. It
// then ends at once, and its reply and its writes are discarded.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>

#include "services/kv/table/kv_table.h"
#include "services/redis/body.h"

namespace annulus::statemachine::kv::redis {

/// The part of `range` that exists.
inline ClassSet class_set_of(const KeyClasses& range) {
  const std::uint32_t last = std::min(range.last, kKeyClasses - 1);
  if (range.first > last) return {};
  return ~ClassSet() >> (kKeyClasses - 1 - (last - range.first)) << range.first;
}

class ScriptGuess {
 public:
  /// A script that writes its events into the pub/sub hub would always escape.
  static bool applies_to(const ParsedBody& parsed) {
    return parsed.command().has(kUsuallyKeepsToKeys) && !parsed.notifies();
  }
  /// The memory that is set aside. A larger figure would make the engine ask for the free memory
  /// more often, for which all workers wait.
  static std::uint32_t growth_of(const ParsedBody& parsed) {
    if (!parsed.command().has(kWrites)) return 0;
    return static_cast<std::uint32_t>((16U << 10U) + 4 * parsed.bytes());
  }

  /// If the next command is a script, it may touch only these classes.
  void offer(std::span<const KeyClasses> classes) { offered_ = classes; }
  /// Ends that command. Returns false if it has escaped.
  bool finish() {
    const bool has_stayed = !has_escaped_;
    *this = {};
    return has_stayed;
  }

  /// Begins a command whose owner has `weight`. If the command is guessed, this narrows its
  /// `classes`, and moves `home` into them. load_budgets() makes sure that their clocks agree.
  void begin(const ParsedBody& parsed, std::int64_t weight, ClassSet& classes,
             std::uint32_t& home) {
    is_active_ = !offered_.empty() && applies_to(parsed);
    if (!is_active_) return;
    weight_max_ = weight + growth_of(parsed);
    ClassSet offered;
    for (const KeyClasses& range : offered_) offered |= class_set_of(range);
    classes &= offered;
    home = std::max(home, offered_[0].first);
    CHECK(classes.any());
    while (!classes.test(home)) ++home;
  }

  /// Call this before doing what needs all workers. If it returns true, that must not be done.
  bool escape() { return has_escaped_ = is_active_; }
  /// Escapes, and returns true, if the owner's weight may not grow to `weight`.
  bool escape_above(std::int64_t weight) { return is_active_ && weight > weight_max_ && escape(); }
  bool is_active() const { return is_active_; }
  bool has_escaped() const { return has_escaped_; }

 private:
  std::span<const KeyClasses> offered_;
  std::int64_t weight_max_ = 0;
  bool is_active_ = false;
  bool has_escaped_ = false;
};

}  // namespace annulus::statemachine::kv::redis
