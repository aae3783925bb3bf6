// A state that is copied to disk while commands are executed, and read back likewise: key class by
// key class, those that commands ask for first. What a service implements for that, and where the
// segments come from.
//
// Copies of classes are as of different instances, their positions, which ascend with the classes.
// What came after the first of them is executed again after a start, on each class from its
// position on.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "consensus/types.h"
#include "dataplane/wire_int.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine {

/// A service may have a clock, which some commands let move on. What becomes of other commands may
/// depend on it: those that are executed later than their turn was are executed as of then.
struct Moment {
  std::uint64_t time = 0;
  std::uint64_t turn = 0;  // how often it has moved on
  bool operator==(const Moment&) const = default;
};

/// What a command has to do with: by that it is seen which others may be executed before it. Also
/// as it lies on disk (order_log.h).
struct Touch {
  enum class Kind : std::uint8_t {
    kKey = 1,      // one key of a class, and no clock
    kClass = 2,    // the class, and the clock
    kService = 3,  // all of the service
  };
  std::uint8_t service = 0;
  Kind kind{};
  u16le key_class{};
  u32le key{};  // other keys may have the same
  bool operator==(const Touch&) const = default;
};
static_assert(sizeof(Touch) == 8);

/// Of an OwnedService.
class OnDemandState {
 public:
  virtual ~OnDemandState() = default;

  // --- While the state is copied, and nothing is executed.

  /// Whether classes are independent of each other now, so that each can be copied by itself.
  virtual bool by_class() const = 0;
  /// Whether a segment belongs to no class, and has to be there before any command is executed.
  virtual bool needed_first(SegmentId segment) const = 0;
  /// All that room() takes off the limit.
  virtual std::uint64_t weight() const = 0;
  /// How many commands were refused for lack of room, ever.
  virtual std::uint64_t refusals() const = 0;

  // --- While it is read back.

  /// All segments that are needed first are installed, and some others missing. `weight`: of the
  /// state that will have been reached once all are here, and what came before the last position
  /// was executed again.
  virtual void begin_on_demand(std::uint64_t weight) = 0;

  /// All segments of a key class were installed. Others may still be missing.
  virtual Status on_class_installed(std::uint32_t key_class,
                                    std::span<const SegmentId> segments) = 0;

  /// Adds the key classes that decide a command's outcome, or that it changes. False: it has to do
  /// with all of them. While classes are missing, a command may be executed after others that
  /// follow it in the order and have no class in common with it: it must come to the same end.
  virtual bool classes_of(const Command& command, std::vector<std::uint32_t>& classes) const = 0;

  /// Executes commands as if there were no other keys than those of `classes`. What they weigh is
  /// counted already, and there was room for it.
  virtual void execute_again(std::span<const Command> commands, const KeyClasses& classes,
                             Replies& replies) = 0;

  /// Adds what a command that changes state has to do with, but for `service`; and to `growth` by
  /// how much it may shrink room(). False: with all, or it cannot be said; then commands behind it
  /// are never executed before it. Of two that are told, and have nothing in common, either may be
  /// executed first, though others are missing.
  virtual bool touches_of(const Command& /*command*/, std::vector<Touch>& /*touches*/,
                          std::uint64_t& /*growth*/) const {
    return false;
  }
  /// Whether a command is a blind write: given room, it is answered kOk and nothing else, whatever
  /// the state is. Its client need not wait until it is executed.
  virtual bool blind(const Command& /*command*/) const { return false; }
  /// Whether anything in a key class, which is here, ends by the clock.
  virtual bool ends(std::uint32_t /*key_class*/) const { return true; }

  /// Whether a command lets the clock move on, and has no effect on a class but what tidy() does.
  virtual bool moves_on(const Command& /*command*/) const { return false; }
  virtual Moment moment() const { return {}; }
  virtual void go_to(const Moment& /*moment*/) {}
  /// Does for classes what the clock's having come to the present moment entails. `again`: what
  /// that changes in weight is counted already.
  virtual void tidy(const KeyClasses& /*classes*/, bool /*again*/) {}

  // --- While it is fetched from other replicas (range_recovery.h).
  /// As on_class_installed(), but what the class weighs is not counted yet.
  virtual Status on_class_fetched(std::uint32_t key_class, std::span<const SegmentId> segments) = 0;
  /// Removes all that is here of these classes, but what is needed first.
  virtual void forget(const KeyClasses& classes) = 0;
};

}  // namespace annulus::statemachine
