#include "recovery/store/shrinker.h"

#include <algorithm>

namespace annulus::recovery {
namespace {

std::uint64_t stored_bytes(const Catalog& catalog) {
  return catalog.image_bytes + catalog.piece_bytes;
}

}  // namespace

Shrinker::Shrinker(Store& store, const statemachine::StorageLink& link, const StoreOptions& options)
    : store_(store),
      link_(link),
      options_(options),
      opened_revision_(store.head().prefix.revision),
      file_bytes_(store.disk().disk().length()),
      memory_bytes_peak_(stored_bytes(store.catalog())) {}

Nanos Shrinker::poll(Nanos now) {
  const SpaceMap& space = store_.space();
  file_bytes_ = std::max(file_bytes_, space.end());
  live_bytes_peak_ = std::max(live_bytes_peak_, space.used_bytes() - space.retired_bytes());
  // A small file is left alone, and so an idle replica need not wake up for it.
  if (file_bytes_ <= options_.spare_file_bytes) return kNever;
  if (now < check_at_) return check_at_;
  // What a reader's root names cannot be freed, and a reader that keeps too much loses its root.
  const bool is_running =
      link_.phase.load(std::memory_order_relaxed) == statemachine::StorageLink::Phase::kRunning;
  if (is_running && !store_.has_readers()) check(now);
  live_bytes_peak_ = 0;
  return check_at_ = now + kCheckInterval;
}

void Shrinker::check(Nanos now) {
  if (has_state_halved()) rewrite_beyond(0);
  // An idle replica would write no further roots by itself.
  if (store_.is_rewriting()) awaited_revision_ = store_.next_revision() + 2;
  const std::uint64_t revision = store_.head().prefix.revision;
  if (revision < awaited_revision_) return store_.demand_root();
  if (file_bytes_ <= 2 * live_bytes_peak_ + options_.spare_file_bytes) {
    move_at_ = now;
    move_pause_ = kCheckInterval;
    return;
  }
  if (revision == opened_revision_) return store_.demand_root();
  if (const std::uint64_t end = store_.space().end(); end < file_bytes_) {
    store_.disk().disk().shorten(file_bytes_ = end);
  }
  const std::uint64_t wanted = live_bytes_peak_ / 2 * 3 + options_.spare_file_bytes / 2;
  if (file_bytes_ <= wanted || now < move_at_) return;
  move_at_ = now + move_pause_;
  move_pause_ *= 2;
  rewrite_beyond(wanted);
}

/// Images also hold cached answers, so their size alone does not show that new ones are smaller.
bool Shrinker::has_state_halved() {
  std::uint64_t bytes = 0;
  for (statemachine::Service* const service : link_.services) {
    if (service == nullptr) continue;
    bytes += std::uint64_t{service->segments().count()} * service->segments().segment_bytes();
  }
  memory_bytes_peak_ = std::max(memory_bytes_peak_, bytes);
  if (bytes > memory_bytes_peak_ / 2 ||
      stored_bytes(store_.catalog()) <= bytes + options_.spare_file_bytes / 2) {
    return false;
  }
  memory_bytes_peak_ = bytes;
  return true;
}

void Shrinker::rewrite_beyond(std::uint64_t offset) {
  const Catalog& catalog = store_.catalog();
  const auto is_beyond = [offset](const Extent& extent) { return extent.end() > offset; };
  // The dependencies of a cut stay as long as any piece of that cut or an earlier one.
  std::uint64_t last_cut = 0;
  for (const Extent& extent : catalog.dependencies) {
    if (is_beyond(extent)) last_cut = std::max(last_cut, extent.cut.get());
  }
  for (std::uint32_t number = 0; number < catalog.units.size(); ++number) {
    const StoredUnit& unit = catalog.units[number];
    if (std::ranges::any_of(unit.image, is_beyond) || std::ranges::any_of(unit.pieces, is_beyond) ||
        (!unit.pieces.empty() && unit.pieces.front().cut <= last_cut)) {
      store_.rewrite(number);
    }
  }
  store_.renew_root();
  awaited_revision_ = store_.next_revision() + 1;
}

}  // namespace annulus::recovery
