// Earlier releases saved a service with an OnDemandState one key class at a time, each as of a
// later instance than the one before. A service keeps implementing it so that such a checkpoint can
// still be opened: the logged commands are then executed again, each on the classes that lack it.
// A new service does not need it.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "consensus/types.h"
#include "dataplane/wire_int.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine {

/// Not used any more; see OnDemandState::moment().
struct Moment {
  std::uint64_t time = 0;
  std::uint64_t turn = 0;  // how often it has moved on
  bool operator==(const Moment&) const = default;
};

/// Not used any more; see OnDemandState::touches_of().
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

/// Belongs to an OwnedService. Its methods are called while nothing else is executed.
class OnDemandState {
 public:
  virtual ~OnDemandState() = default;

  /// Is called once the segments that belong to no key class have been installed and adopted.
  /// `weight` is what the state will count towards its memory limit after the last command.
  virtual void begin_on_demand(std::uint64_t weight) = 0;

  /// All segments of a key class have been installed. Their weight is counted already.
  virtual Status on_class_installed(std::uint32_t key_class,
                                    std::span<const SegmentId> segments) = 0;

  /// Adds the key classes that decide a command's outcome, or that it changes. Returns false if it
  /// concerns all of them.
  virtual bool classes_of(const Command& command, std::vector<std::uint32_t>& classes) const = 0;

  /// Executes commands as if there were no other keys than those of `classes`. Their weight is
  /// counted already, and there was room for it. Service::on_segments_installed() is called after
  /// the last of them.
  virtual void execute_again(std::span<const Command> commands, const KeyClasses& classes,
                             Replies& replies) = 0;

  /// Whether a command advances the service's clock, and has no other effect on a class than that
  /// of tidy(). It is executed for no class, and then tidy() is called for the classes that lack
  /// it.
  virtual bool moves_on(const Command& /*command*/) const { return false; }
  /// Does for `classes` what the last advance of the clock entails. If `again` is true, the change
  /// in weight is counted already.
  virtual void tidy(const KeyClasses& /*classes*/, bool /*again*/) {}

  // The remaining methods are never called. They are declared so that existing services compile.
  virtual bool by_class() const = 0;
  virtual bool needed_first(SegmentId segment) const = 0;
  virtual std::uint64_t weight() const = 0;
  virtual std::uint64_t refusals() const = 0;
  virtual bool touches_of(const Command& /*command*/, std::vector<Touch>& /*touches*/,
                          std::uint64_t& /*growth*/) const {
    return false;
  }
  virtual bool blind(const Command& /*command*/) const { return false; }
  virtual bool ends(std::uint32_t /*key_class*/) const { return true; }
  virtual Moment moment() const { return {}; }
  virtual void go_to(const Moment& /*moment*/) {}
  virtual Status on_class_fetched(std::uint32_t key_class, std::span<const SegmentId> segments) = 0;
  virtual void forget(const KeyClasses& classes) = 0;
};

}  // namespace annulus::statemachine
