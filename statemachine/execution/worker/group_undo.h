// Keeps what takes back the writes of one atomic group, and decides what the group does at a write
// that has no inverse. The ServiceCaller owns it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>

#include "statemachine/batch/router.h"
#include "statemachine/execution/checkpointing/tail_writer.h"
#include "statemachine/execution/worker/inverses.h"

namespace annulus::statemachine {

class GroupUndo {
 public:
  /// A group whose inverses have grown beyond this gets no further one.
  static constexpr std::size_t kBytesMax = 256U << 20U;

  /// The arguments outlive it.
  GroupUndo(const ExecutionContext& context, Router& router, TailWriter& tails)
      : context_(context), router_(router), tails_(tails) {}

  /// Whether a write to this service can be taken back once it is recorded. The tail of a service
  /// that is not stored by class could not forget it.
  bool covers(std::uint8_t service) const {
    return context_.storage.units.storage(service) != nullptr;
  }

  // The write must be executed next, by `owner`. These return false if it gets no inverse.
  bool keep(const AtomicCommand& write, std::uint32_t owner);
  bool keep_costly(const AtomicCommand& write, std::uint32_t owner, InverseCost cost);

  /// Whether the growth, the work and the replies of the group's last parts all have bounds.
  bool is_bounded(std::span<const AtomicCommand> rest);
  /// The last parts may not fit into memory, so is_bounded() is false for the rest of this group.
  void distrust_bounds() { bounded_parts_ = 0; }

  /// Takes back the parts that were executed.
  void take_back(std::span<const AtomicCommand> executed);
  /// Makes the writes so far final. Each group ends with this.
  void release() {
    inverses_.release();
    bounded_parts_.reset();
  }

 private:
  OwnedService* undoable_service(const AtomicCommand& write) const;

  const ExecutionContext& context_;
  Router& router_;
  TailWriter& tails_;
  Inverses inverses_;
  std::optional<std::size_t> bounded_parts_;  // at the end of the group
};

}  // namespace annulus::statemachine
