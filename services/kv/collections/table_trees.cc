#include "services/kv/collections/table_trees.h"

namespace annulus::statemachine::kv {

TableTrees::TableTrees(KvSegmentStore& segments) : live_page_bytes_(segments.count_max()) {
  classes_.reserve(kKeyClasses);
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    classes_.emplace_back(PageHeap(segments, live_page_bytes_, c), garbage_weight_);
  }
}

void TableTrees::collect(const KeyClasses& classes) {
  if (garbage_weight() == 0) return;
  FreeingBudget budget = FreeingBudget::one_step();
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    classes_[c].collect(budget);
  }
}

std::int64_t TableTrees::reclaim(const ClassSet& classes, std::int64_t weight) {
  // The surplus makes up for earlier writes that found only garbage that a checkpoint protected.
  FreeingBudget budget{.weight = 2 * weight};
  for (std::uint32_t c = 0; c < kKeyClasses && !budget.is_spent(); ++c) {
    if (classes[c]) classes_[c].collect(budget);
  }
  return weight - budget.weight / 2;
}

}  // namespace annulus::statemachine::kv
