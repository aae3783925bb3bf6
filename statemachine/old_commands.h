// Commands that were ordered before a replica started, after the state that it started from. It
// knows of them by its order log, and fetches them from the acceptors while it executes new ones.
//
// Rules:
// - Of commands that touch one key the older one is executed first.
// - Where the clock has to do with a key class, all that is old there goes before all that is new.
// - Whether a command was to be executed, its session said in order, when the log was gone over.
//
// Numbers count the commands of the log, from 0. Part of the restore.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "statemachine/on_demand.h"

namespace annulus::statemachine {

class OldCommands {
 public:
  static constexpr std::uint32_t kNone = ~0u;

  struct Value {
    consensus::Instance instance{};
    std::uint64_t content_hash = 0;
    std::uint64_t growth = 0;
    std::uint32_t first = 0;  // number of its first command
  };

  // While the log is gone over.
  void begin(const Value& value);
  /// The next command of that value. `awaited`: it is to be executed.
  void add(bool awaited, std::span<const Touch> touches);
  void end();

  std::uint32_t values() const { return static_cast<std::uint32_t>(values_.size()); }
  const Value& value(std::uint32_t index) const { return values_[index]; }
  /// Whether any command of the value is still to be executed.
  bool awaits_any(std::uint32_t value) const;
  std::uint32_t value_of(std::uint32_t number) const;

  bool empty() const { return left_ == 0; }
  std::uint32_t left() const { return left_; }
  /// Of values that were not passed().
  std::uint64_t growth() const { return growth_; }

  bool awaited(std::uint32_t number) const {
    return number < count_ && (awaited_[number / 64] >> number % 64 & 1) != 0;
  }
  std::span<const Touch> touches_of(std::uint32_t number) const;
  /// The first one that is still to be executed and touches the key; kNone: there is none.
  std::uint32_t first_on(const Touch& key);
  /// The next one after it; it touches the key itself.
  std::uint32_t next_on(const Touch& key, std::uint32_t number) const;
  /// How many are still to be executed that have to do with a key class, or a service.
  std::uint32_t left(std::uint8_t service, std::uint32_t key_class) const {
    const std::uint64_t at = place(service, key_class);
    return at < class_left_.size() ? class_left_[at] : 0;
  }
  std::uint32_t left(std::uint8_t service) const { return service_left_[service]; }
  /// Whether the clock has to do with any that touched the class.
  bool clocked(std::uint8_t service, std::uint32_t key_class) const {
    const std::uint64_t at = place(service, key_class);
    return at < clocked_.size() && clocked_[at];
  }

  void executed(std::uint32_t number);
  /// All of a value's commands are.
  void passed(std::uint32_t value) { growth_ -= values_[value].growth; }

 private:
  static std::uint64_t place(std::uint8_t service, std::uint32_t key_class) {
    return std::uint64_t{service} << 16 | key_class;
  }
  static std::uint64_t hash_of(const Touch& key);
  void count(const Touch& touch, std::int32_t by);

  std::vector<Value> values_;
  std::vector<std::uint64_t> awaited_;  // a bit for each command
  std::uint32_t count_ = 0;
  std::uint32_t left_ = 0;
  std::uint64_t growth_ = 0;
  std::vector<Touch> touches_;         // command after command
  std::vector<std::uint32_t> ends_;    // by command: where its touches end
  std::vector<std::uint32_t> owners_;  // by touch: its command
  // Of touches that name a key: the next one on the same key; 0: there is none. Counted from 1.
  std::vector<std::uint32_t> next_;
  std::vector<std::uint32_t> first_;  // by hash of the key: the first that may be awaited; or 0
  std::vector<std::uint32_t> class_left_;
  std::vector<bool> clocked_;
  std::vector<std::uint32_t> service_left_ = std::vector<std::uint32_t>(256);
};

}  // namespace annulus::statemachine
