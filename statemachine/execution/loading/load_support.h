// What a service implements so that more of its commands run while its key classes are still being
// loaded. Only built-in services have it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/storage/unit_table.h"

namespace annulus::statemachine {

/// What a command may use of a state that is being loaded, and what it has turned out to lack.
struct PartialState {
  enum class Presence : std::uint8_t {
    kReady,  // It is loaded, and all earlier commands on it are executed.
    kMissing,
    kMissingPlain  // See ClassSummary::is_plain.
  };

  std::vector<Presence> classes;
  /// A lower bound on OwnedService::room(). The command takes off what it may have used.
  std::uint64_t room = 0;
  /// The command has ended early, and has to be undone.
  bool has_stopped = false;
  /// The classes that it has stopped for. If there is none, it needs the whole state.
  std::vector<std::uint32_t> awaited;
};

class LoadSupport {
 public:
  /// Appends the classes that most clients need before their first answer, whatever their keys are.
  virtual void list_first_classes(std::vector<std::uint32_t>& classes) const = 0;

  /// These surround the replay of a class's tail, after which the class is going to have `weight`.
  virtual void begin_replay(std::uint32_t key_class, std::uint64_t weight) = 0;
  virtual void end_replay(std::uint32_t owner, std::uint32_t key_class) = 0;

  /// Whether the command finds out by itself which classes and how much memory it needs, where its
  /// route has to name all of them or an unbounded growth. It is pure.
  virtual bool can_run_on_partial_state(std::span<const std::byte> body) const = 0;
  /// From now on, such commands of `owner` stop before they would exceed `state`. Null ends that.
  /// One that does not stop has the result that it would have on the whole state.
  virtual void limit_to(std::uint32_t owner, PartialState* state) = 0;

  /// Whether a read only gathers figures for a report such as INFO, whose sender would rather do
  /// without them than wait for the load. `parts` are those of a group, or the read alone. It is
  /// pure.
  virtual bool is_report(std::span<const AtomicCommand> parts, bool is_group) const = 0;

  // These are for the dependency log. A tick moves the clock of every class, and removes what has
  // expired. The first three are pure.
  virtual bool is_tick(std::span<const std::byte> body) const = 0;
  virtual bool is_effect_of_tick(std::span<const std::byte> effect) const = 0;
  /// Whether the command neither reads the clock nor makes anything expire.
  virtual bool ignores_clock(std::span<const std::byte> body) const = 0;
  /// Whether a tick could change more of the class than its clock.
  virtual bool is_changed_by_ticks(std::uint32_t key_class) const = 0;

 protected:
  ~LoadSupport() = default;
};

/// Returns null if the service has none.
inline LoadSupport* load_support_of(const UnitTable& units, std::uint8_t service) {
  return units.storage(service) != nullptr ? units.storage(service)->load_support() : nullptr;
}

}  // namespace annulus::statemachine
