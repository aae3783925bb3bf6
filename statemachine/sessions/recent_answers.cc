#include "statemachine/sessions/recent_answers.h"

namespace annulus::statemachine {

/// Confirmed answers go long before the ring is full, because a cut has to keep all that it finds.
/// If the newest of some answers is confirmed, nearly all of them are.
void RecentAnswers::make_room() {
  while (end_ - first_ >= kSettledTogether) {
    const Entry& newest = entries_[(first_ + kSettledTogether - 1) % kCapacity];
    const bool is_kept =
        floors_.is_needed(newest.session, newest.sequence) || cache_.log_of(newest.id).is_held();
    if (is_kept && end_ - first_ != kCapacity) return;
    settle_oldest(kSettledTogether);
  }
}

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
