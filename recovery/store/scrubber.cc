#include "recovery/store/scrubber.h"

#include <algorithm>

namespace annulus::recovery {

Nanos Scrubber::poll(Nanos now) {
  if (next_pass_at_ == kNever) next_pass_at_ = next_read_at_ = now + options_.scrub_every;
  if (read_ != nullptr) {
    if (read_->state == Io::State::kPending) return now;
    check();
  }
  if (now < next_read_at_) return next_read_at_;
  if (find_next()) {
    store_.disk().start(read_ = std::make_shared<Io>(extent_));
    next_read_at_ =
        now + static_cast<Nanos>(read_->block_bytes() * kMillisecond / options_.scrub_bytes_per_ms);
    return now;
  }
  if (store_.has_root()) store_.renew_root();
  next_pass_at_ = next_read_at_ = std::max(next_pass_at_ + options_.scrub_every, now);
  return next_read_at_;
}

bool Scrubber::find_next() {
  const std::vector<StoredUnit>& units = store_.catalog().units;
  for (; unit_ < units.size(); ++unit_, index_ = 0) {
    const StoredUnit& unit = units[unit_];
    if (index_ >= unit.image.size() + unit.pieces.size()) continue;
    extent_ =
        index_ < unit.image.size() ? unit.image[index_] : unit.pieces[index_ - unit.image.size()];
    ++index_;
    return true;
  }
  unit_ = 0;
  return false;
}

/// An extent that a newer image has replaced meanwhile may have been written over.
void Scrubber::check() {
  const auto content = std::exchange(read_, nullptr)->content(extent_);
  counters_.file[StoreCounter::kBytesScrubbed].add(extent_.bytes);
  if (content || !store_.catalog().units[unit_].record.needs(extent_)) return;
  counters_.file[StoreCounter::kDamageFound].add();
  options_.tell("warning: " + store_.disk().disk().name() + ": " +
                statemachine::UnitTable::describe(units_.name(unit_)) + " is damaged (" +
                content.error().message + "); the replica writes it again from memory");
  store_.mark_missing(unit_);
  store_.demand_root();
  ++unit_;
  index_ = 0;
}

}  // namespace annulus::recovery
