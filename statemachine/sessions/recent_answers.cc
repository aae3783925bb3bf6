#include "statemachine/sessions/recent_answers.h"

namespace annulus::statemachine {

void RecentAnswers::settle_oldest(std::uint32_t count) {
  for (const std::uint32_t end = first_ + count; first_ != end; ++first_) {
    const Entry& entry = entries_[first_ % kCapacity];
    // The hold is read after the floor, as SessionFloors::is_needed() explains.
    if (!floors_.is_needed(entry.session, entry.sequence) && !cache_.log_of(entry.id).is_held()) {
      continue;
    }
    cache_.keep(entry.id,
                {.session = entry.session,
                 .sequence = entry.sequence,
                 .bytes = entry.bytes,
                 .status = entry.status,
                 .partitions = entry.partitions,
                 .zero = 0},
                entry.reply);
  }
}

}  // namespace annulus::statemachine
