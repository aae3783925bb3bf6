// The interface of a service whose index counts toward its memory limit only from feature level 8
// on. The service keeps that weight apart from the weight of its entries, so nothing has to be
// converted when the level rises, or when a tail has writes of both levels.
#pragma once

#include <cstdint>

#include "statemachine/class_storage.h"

namespace annulus::statemachine {

class IndexWeight {
 public:
  /// Returns null unless the service has such an index.
  static IndexWeight* of(Service* service) {
    OwnedService* const owned = service != nullptr ? service->owned() : nullptr;
    ClassStorage* const storage = owned != nullptr ? owned->class_storage() : nullptr;
    return storage != nullptr ? storage->index_weight() : nullptr;
  }

  /// Sets the rules by which room() and used_bytes() count. They are those of the newest level
  /// until then. No command may be executing.
  virtual void count_by(Rules rules) = 0;
  /// What the newest level would add to used_bytes(). No command may be executing.
  virtual std::uint64_t uncounted_bytes() const = 0;
  /// The part of the command's Route::growth that is for the index. It is pure, like route().
  virtual std::uint32_t index_growth(std::span<const std::byte> body) const = 0;

 protected:
  ~IndexWeight() = default;
};

/// By how much a class shrinks room(). It is an upper bound if the summary lacks the index.
inline std::uint64_t counted_weight(const ClassSummary& summary, Rules rules) {
  if (!rules.weighs_expiry_index()) return summary.weight;
  return summary.weight + summary.index_weight.value_or(summary.weight);
}

}  // namespace annulus::statemachine
