#include "statemachine/execution/worker/group_undo.h"

#include <algorithm>

namespace annulus::statemachine {

OwnedService* GroupUndo::undoable_service(const AtomicCommand& write) const {
  if (inverses_.bytes() > kBytesMax || !covers(write.service)) return nullptr;
  return context_.executing[write.service]->owned();
}

bool GroupUndo::keep(const AtomicCommand& write, std::uint32_t owner) {
  OwnedService* const service = undoable_service(write);
  return service != nullptr && inverses_.add(*service, owner, {nullptr, write.body});
}

bool GroupUndo::keep_costly(const AtomicCommand& write, std::uint32_t owner, InverseCost cost) {
  OwnedService* const service = undoable_service(write);
  return service != nullptr && inverses_.add_costly(*service, owner, {nullptr, write.body}, cost);
}

/// A group may ask at each of its parts, so the parts are looked at only once.
bool GroupUndo::is_bounded(std::span<const AtomicCommand> rest) {
  const auto has_bound = [this](const AtomicCommand& part) {
    const OwnedService* const owned = router_.owned(part.service);
    // MemoryLimit::has_room_for() cannot vouch for a command that reserves its memory as it runs.
    return owned == nullptr || (owned->bound_of({nullptr, part.body}).is_bounded &&
                                router_.route(part).growth != UINT32_MAX);
  };
  if (!bounded_parts_) {
    bounded_parts_ = static_cast<std::size_t>(
        std::find_if_not(rest.rbegin(), rest.rend(), has_bound) - rest.rbegin());
  }
  return rest.size() <= *bounded_parts_;
}

void GroupUndo::take_back(std::span<const AtomicCommand> executed) {
  inverses_.apply();
  if (!tails_.is_recording()) return;
  for (const AtomicCommand& part : executed) {
    // A service without key classes has at most refused a write, and does so again in a replay.
    if (router_.owned(part.service) != nullptr && !router_.only_reads(part)) tails_.retract(part);
  }
}

}  // namespace annulus::statemachine
