#include "recovery/store/shrinker.h"

#include <algorithm>

namespace annulus::recovery {
namespace {

/// What the file holds of the services that are stored as a whole.
std::uint64_t whole_service_bytes(const Catalog& catalog, const statemachine::UnitTable& units) {
  std::uint64_t bytes = 0;
  for (std::uint32_t number = 0; number < catalog.units.size(); ++number) {
    if (!units.is_whole_service(number)) continue;
    bytes += bytes_of(catalog.units[number].image) + bytes_of(catalog.units[number].pieces);
  }
  return bytes;
}

/// What the file holds of the services that are stored by key class.
std::uint64_t class_bytes(const Catalog& catalog, const statemachine::UnitTable& units) {
  return catalog.image_bytes + catalog.piece_bytes - whole_service_bytes(catalog, units);
}

/// The key classes must once have had about this much memory, since their tails are bounded.
std::uint64_t former_class_memory(const Catalog& catalog, const statemachine::UnitTable& units) {
  std::uint64_t image_bytes = 0;
  for (std::uint32_t number = 0; number < catalog.units.size(); ++number) {
    if (!units.is_whole_service(number)) image_bytes += bytes_of(catalog.units[number].image);
  }
  return std::max(image_bytes, class_bytes(catalog, units) * 100 / kStoredPercentMax);
}

/// A large key class gets its next image all at once, after a long tail. The file regularly needs
/// this much more than it does just after that.
std::uint64_t room_for_large_class(const Catalog& catalog, const statemachine::UnitTable& units,
                                   const StoreOptions& options) {
  std::uint64_t largest = 0;
  for (std::uint32_t number = 0; number < catalog.units.size(); ++number) {
    if (units.is_whole_service(number)) continue;
    largest = std::max(largest, bytes_of(catalog.units[number].image));
  }
  return largest > options.image_bytes_under_way ? 2 * largest : 0;
}

}  // namespace

Shrinker::Shrinker(Store& store, const statemachine::StorageLink& link, const StoreOptions& options)
    : store_(store),
      link_(link),
      options_(options),
      opened_revision_(store.head().prefix.revision),
      file_bytes_(store.disk().disk().length()),
      memory_bytes_peak_(former_class_memory(store.catalog(), link.units)) {}

Nanos Shrinker::poll(Nanos now) {
  const SpaceMap& space = store_.space();
  file_bytes_ = std::max(file_bytes_, space.end());
  live_bytes_peak_ = std::max(live_bytes_peak_, space.used_bytes() - space.retired_bytes());
  // A small file is left alone, and so an idle replica need not wake up for it.
  if (file_bytes_ <= options_.spare_file_bytes) return kNever;
  if (now < check_at_) return check_at_;
  // What a reader's root names cannot be freed, and a reader that keeps too much loses its root.
  const bool is_running =
      link_.phase.load(std::memory_order_acquire) == statemachine::StorageLink::Phase::kRunning;
  if (is_running && !store_.has_readers()) check(now);
  live_bytes_peak_ = 0;
  return check_at_ = now + kCheckInterval;
}

void Shrinker::check(Nanos now) {
  if (have_classes_halved()) rewrite_beyond(0, Units::kClasses);
  // An idle replica would write no further roots by itself.
  if (store_.is_rewriting()) awaited_revision_ = store_.next_revision() + 2;
  const std::uint64_t revision = store_.head().prefix.revision;
  if (revision < awaited_revision_) return store_.demand_root();
  // A whole service needs room for its next image. If that room were given back, each of its
  // images would be followed by another one, and the replica pauses for each. Key classes may
  // get new images at every cut, and the previous root keeps the old ones.
  const std::uint64_t needed =
      live_bytes_peak_ + std::max({whole_service_bytes(store_.catalog(), link_.units),
                                   room_for_large_class(store_.catalog(), link_.units, options_),
                                   std::min(store_.catalog().image_bytes, options_.replay_bytes)});
  if (file_bytes_ <= 2 * needed + options_.spare_file_bytes) {
    move_at_ = now;
    move_pause_ = kCheckInterval;
    return;
  }
  if (revision == opened_revision_) return store_.demand_root();
  if (const std::uint64_t end = store_.space().end(); end < file_bytes_) {
    store_.disk().disk().shorten(file_bytes_ = end);
  }
  const std::uint64_t wanted = needed / 2 * 3 + options_.spare_file_bytes / 2;
  if (file_bytes_ <= wanted || now < move_at_) return;
  move_at_ = now + move_pause_;
  move_pause_ *= 2;
  rewrite_beyond(wanted, Units::kAll);
}

/// Images also hold cached answers, so their size alone does not show that new ones are smaller.
bool Shrinker::have_classes_halved() {
  std::uint64_t bytes = 0;
  for (std::size_t id = 0; id < link_.services.size(); ++id) {
    // A whole service may keep its state elsewhere, and its worker may replace its segments.
    statemachine::Service* const service = link_.services[id];
    if (service == nullptr || link_.units.storage(static_cast<std::uint8_t>(id)) == nullptr)
      continue;
    bytes += std::uint64_t{service->segments().count()} * service->segments().segment_bytes();
  }
  memory_bytes_peak_ = std::max(memory_bytes_peak_, bytes);
  if (2 * bytes >= memory_bytes_peak_ ||
      class_bytes(store_.catalog(), link_.units) <= bytes + options_.spare_file_bytes / 2) {
    return false;
  }
  memory_bytes_peak_ = bytes;
  return true;
}

void Shrinker::rewrite_beyond(std::uint64_t offset, Units which) {
  const Catalog& catalog = store_.catalog();
  const auto is_beyond = [offset](const Extent& extent) { return extent.end() > offset; };
  // The dependencies of a cut stay as long as any piece of that cut or an earlier one.
  std::uint64_t last_cut = 0;
  for (const Extent& extent : catalog.dependencies) {
    if (is_beyond(extent)) last_cut = std::max(last_cut, extent.cut.get());
  }
  for (std::uint32_t number = 0; number < catalog.units.size(); ++number) {
    if (which == Units::kClasses && link_.units.is_whole_service(number)) continue;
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
