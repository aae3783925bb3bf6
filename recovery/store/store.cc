#include "recovery/store/store.h"

#include <algorithm>
#include <utility>

#include "statemachine/storage/dependency_log.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::recovery {
namespace {

using statemachine::Cut;

/// The acceptors' logs may be on the same disk. Images leave some of these to the tails.
constexpr std::size_t kWritesMax = 16;
constexpr std::size_t kImageWritesMax = 12;
/// A block of a tail with fewer bytes is copied into a pack, where it needs no write of its own and
/// no padding.
constexpr std::size_t kInPlaceBytesMin = 48U << 10U;
static_assert(statemachine::TailBlock::kPrefixBytes == sizeof(Extent::hash) &&
              statemachine::TailBlock::kPageBytes == kBlockBytes);

std::vector<Extent> extents_in_use(const Catalog& catalog, const FoundRoot& root) {
  std::vector<Extent> used = catalog.all_extents();
  used.insert(used.end(), root.parts.begin(), root.parts.end());
  used.insert(used.end(), root.old_checkpoint.begin(), root.old_checkpoint.end());
  return used;
}

/// A start falls back to that root if the newest one is damaged.
std::uint64_t revision_before(std::uint64_t revision) {
  return std::max<std::uint64_t>(revision, 1) - 1;
}

}  // namespace

Store::Store(OpenedFile file, statemachine::StorageLink& link, const StoreOptions& options,
             StoreCounters& counters)
    : link_(link),
      options_(options),
      counters_(counters),
      disk_(std::move(file.disk)),
      catalog_(std::move(file.catalog)),
      space_(disk_.disk().bytes(), extents_in_use(catalog_, file.root)),
      roots_(std::move(file.root), link.units, writer_, space_, options.pack_bytes),
      loads_(link.loads_begun.load(std::memory_order_relaxed)),
      last_cut_(head().index.cut) {
  begin_state(catalog_, loads_);
  counters_.checkpoint[CheckpointCounter::kHeldInstance].set(raw(held()));
  counters_.file[StoreCounter::kRoomUsed].set(space_.used_bytes());
  link_.records.store(true, std::memory_order_relaxed);
}

/// The state in which a whole service begins is known to nobody else, so it always has an image.
void Store::begin_state(const Catalog& root, std::uint64_t loads) {
  drop_uncommitted();
  loads_ = loads;
  demanded_.reset();
  if (retry_at_ == kNever) fetched_.open(last_cut_ + 1);
  last_cut_ += FetchedUnits::kCuts;
  images_.set_live_bytes(root.live_bytes());
  for (std::uint32_t unit = 0; unit < root.units.size(); ++unit) {
    const StoredUnit& stored = root.units[unit];
    if (const auto summary = stored.summary()) loaded_summaries_.emplace_back(unit, *summary);
    images_.set_weight(unit, stored.record.weight);
    if (!stored.is_stored &&
        (link_.units.is_whole_service(unit) || catalog_.units[unit].is_stored)) {
      mark_missing(unit);
    }
  }
}

void Store::mark_missing(std::uint32_t unit) { images_.mark_gap(unit, last_cut_ + 1); }

bool Store::stop_root_at(consensus::Instance instance) {
  if (root_stop_ || retry_at_ != kNever) return false;
  root_stop_ = instance;
  return true;
}

void Store::renew_root() {
  roots_.distrust_manifests();
  demand_root();
}

bool Store::needs_cut(consensus::Instance position) const {
  if (retry_at_ != kNever || !cuts_.empty() || (written_.empty() && !demanded_)) return false;
  const consensus::Instance least = std::max(held(), demanded_.value_or(held()));
  if (position < least) return false;
  return written_.empty() || written_.back().through < least || images_.awaits_cut();
}

void Store::take(std::unique_ptr<Cut> cut, std::uint64_t order_bytes) {
  if (cut->loads != loads_ || retry_at_ != kNever) {
    images_.discard(*cut);
    return recycle(std::move(cut));
  }
  counters_.checkpoint[CheckpointCounter::kParts].add();
  TakenCut& taken = cuts_.emplace_back();
  WrittenCut& written = taken.written;
  written = {.number = ++last_cut_, .through = cut->through, .order_bytes = order_bytes};
  written.directory = std::move(cut->directory);
  written.is_follow_up = cut->is_follow_up;
  Extent name{.cut = last_cut_,
              .after = raw(cut->after),
              .instances = static_cast<std::uint32_t>(cut->through - cut->after),
              .kind = ExtentKind::kPiece};
  using statemachine::DependencyLog;
  const bool marks_ticks =
      options_.writes_dependencies &&
      statemachine::EngineState::versions_in(written.directory).rules().marks_ticks();
  std::vector marks{DependencyLog::first_mark(marks_ticks)};
  std::uint64_t bytes = 0;
  for (std::uint32_t unit = 0; unit < cut->pieces.size(); ++unit) {
    const statemachine::TailPiece& piece = cut->pieces[unit];
    if (piece.is_incomplete) {
      counters_.file[StoreCounter::kTailsSkipped].add(cut->is_follow_up ? 0 : 1);
      images_.mark_incomplete(unit, last_cut_);
    }
    if (!cut->is_recorded) images_.mark_gap(unit, last_cut_);
    if (piece.summary) {
      written.summaries.emplace_back(unit, *piece.summary);
      images_.set_weight(unit, piece.summary->weight);
    }
    if (piece.weight_max) written.weights_max.emplace_back(unit, *piece.weight_max);
    if (piece.empty() || piece.is_incomplete || images_.needs_no_piece(unit)) continue;
    const statemachine::ClassId id = link_.units.name(unit);
    name.unit = raw(id);
    piece.for_each_block([&](const statemachine::TailBlock& block) {
      const std::span<const std::byte> records = block.records();
      const bool is_in_place = !block.is_small() && records.size() >= kInPlaceBytesMin &&
                               records.size() < options_.pack_bytes;
      taken.unwritten.push_back({name, records, is_in_place ? &block : nullptr});
      bytes += records.size();
      statemachine::ClassStorage* const storage = link_.units.storage(service_of(id));
      if (!options_.writes_dependencies || storage == nullptr) return;
      DependencyLog::describe(*link_.services[service_of(id)],
                              marks_ticks ? storage->load_support() : nullptr, id, records, marks);
    });
  }
  if (options_.writes_dependencies && bytes != 0 && cut->placements == link_.placements.load()) {
    const std::span<const std::byte> marked = std::as_bytes(std::span{marks});
    taken.dependencies.assign(marked.begin(), marked.end());
    taken.unwritten.push_back(
        {Extent{.cut = last_cut_, .kind = ExtentKind::kDependencies}, taken.dependencies});
  }
  images_.on_cut(*cut, last_cut_, bytes);
  taken.cut = std::move(cut);
}

void Store::recycle(std::unique_ptr<Cut> cut) {
  for (statemachine::TailPiece& piece : cut->pieces) piece.clear();
  link_.spare_cuts.push(std::move(cut));
}

/// Whether a root is awaited, or the store is a whole cut behind.
bool Store::is_urgent() const {
  return demanded_ || root_stop_ || cuts_.size() > 1 ||
         std::ranges::count(written_, false, &WrittenCut::is_follow_up) > 1;
}

Nanos Store::next_write_at() const { return is_urgent() ? 0 : pace_.next_write_at(); }

Nanos Store::next_image_at() const {
  return std::max(next_write_at(), budget_ != nullptr ? budget_->ready_at() : 0);
}

/// Writes one pack of the oldest cut.
void Store::write_pieces() {
  TakenCut& taken = cuts_.front();
  Pack pack(options_.pack_bytes);
  for (; !taken.unwritten.empty(); taken.unwritten.pop_front()) {
    auto& [name, bytes, block] = taken.unwritten.front();
    if (block != nullptr) {
      if (!pack.empty()) break;
      pack.adopt(name, block->memory(), bytes.size());
      continue;
    }
    bytes = pack.add(name, bytes);
    if (!bytes.empty()) break;
  }
  writer_.write(pack, taken.written.pieces);
  if (!taken.unwritten.empty()) return;
  taken.written.writes_awaited = writer_.begun();
  written_.push_back(std::move(taken.written));
  recycle(std::move(taken.cut));
  cuts_.pop_front();
}

bool Store::poll(Nanos now, const std::optional<consensus::OrderMark>& mark) {
  polled_at_ = now;
  disk_.poll();
  // A root frees thousands of extents, which would stall the learner if keep_from() did that.
  if (!has_readers()) space_.release_before(revision_before(head().prefix.revision));
  if (const std::optional<std::string> failure = writer_.poll()) fail(*failure, now);
  if (now >= retry_at_) {
    retry_at_ = kNever;
    link_.records.store(true, std::memory_order_relaxed);
    renew_root();
  }
  if (retry_at_ != kNever) return false;
  const bool is_committed = roots_.poll(writer_.writes_under_way() < kWritesMax);
  if (is_committed) {
    has_told_failure_ = false;
    counters_.checkpoint[CheckpointCounter::kDone].add();
    counters_.checkpoint[CheckpointCounter::kHeldInstance].set(raw(held()));
    counters_.file[StoreCounter::kWriteNanos].set(static_cast<std::uint64_t>(now - root_begun_at_));
    counters_.file[StoreCounter::kTailBytes].set(catalog_.piece_bytes);
    counters_.file[StoreCounter::kImageBytes].set(catalog_.image_bytes);
    counters_.file[StoreCounter::kRoomUsed].set(space_.used_bytes() - space_.retired_bytes());
  }
  if (mark && !written_.empty() && !roots_.is_writing() && !writer_.has_failed())
    commit(*mark, now);
  const bool may_write_images = now >= next_image_at();
  const std::uint64_t written_before = writer_.bytes_written();
  if (now >= next_write_at() && !cuts_.empty() && writer_.writes_under_way() < kWritesMax) {
    write_pieces();
  }
  const std::uint64_t written_with_pieces = writer_.bytes_written();
  if (may_write_images && writer_.writes_under_way() < kImageWritesMax) {
    fetched_.write_pack(!cuts_.empty() || !written_.empty());
  }
  images_.poll(now, may_write_images && writer_.writes_under_way() < kImageWritesMax);
  if (budget_ != nullptr) budget_->spend(writer_.bytes_written() - written_with_pieces, now);
  pace_.on_written(writer_.bytes_written() - written_before, now);
  counters_.file[StoreCounter::kBytesWritten].set(writer_.bytes_written());
  return is_committed;
}

/// Begins a root at the newest durable cut, if every unit can be rebuilt as of that.
void Store::commit(const consensus::OrderMark& mark, Nanos now) {
  if (root_stop_ &&
      (written_.front().through > *root_stop_ || images_.has_gaps_after(*root_stop_))) {
    root_stop_.reset();
  }
  const auto end = std::ranges::find_if(written_, [this](const WrittenCut& cut) {
    const bool is_durable = writer_.has_written(cut.writes_awaited);
    return !is_durable || images_.postpones(cut.number) ||
           (root_stop_ && cut.through > *root_stop_);
  });
  if (end == written_.begin()) return;
  WrittenCut& last = *std::prev(end);
  // Acceptors may have trimmed their logs up to the last root, so no earlier state may replace it.
  if (last.through < held()) return images_.end_closing();
  if (!images_.completes(last.number) || !fetched_.is_durable()) return;
  std::vector<Extent> added;
  std::vector<Extent> removed;
  fetched_.move_to(catalog_, added, removed);
  for (const auto& [unit, summary] : std::exchange(loaded_summaries_, {})) {
    catalog_.units[unit].set_summary(summary);
  }
  for (auto cut = written_.begin(); cut != end; ++cut) {
    for (const Extent& piece : cut->pieces) {
      catalog_.add(link_.units.unit_of(statemachine::ClassId{piece.unit.get()}), piece);
    }
    added.insert(added.end(), cut->pieces.begin(), cut->pieces.end());
    for (const auto& [unit, summary] : cut->summaries) catalog_.units[unit].set_summary(summary);
    for (const auto& [unit, weight] : cut->weights_max) {
      catalog_.units[unit].set_summary({});
      catalog_.units[unit].record.weight = weight;
    }
  }
  for (const ImageWriter::Image& image : images_.take(last.number)) {
    catalog_.remove_through(image.unit, image.cut, removed);
    StoredUnit& unit = catalog_.units[image.unit];
    unit.record.image_cut = image.cut;
    unit.record.image_instance = raw(image.instance);
    // An empty unit keeps its record if it has had one: its old pieces are in the manifests.
    unit.is_stored |= link_.units.is_whole_service(image.unit);
    for (const Extent& extent : image.extents) catalog_.add(image.unit, extent);
    added.insert(added.end(), image.extents.begin(), image.extents.end());
  }
  catalog_.remove_unused_dependencies(removed);
  for (const Extent& extent : removed) space_.retire(extent, head().prefix.revision);
  catalog_.through = last.through;
  catalog_.order_bytes = last.order_bytes;
  catalog_.directory = std::move(last.directory);
  images_.set_live_bytes(catalog_.live_bytes());
  roots_.begin(catalog_, last.number, std::move(added), mark);
  written_.erase(written_.begin(), end);
  if (demanded_ && *demanded_ <= catalog_.through) demanded_.reset();
  if (root_stop_ == catalog_.through) root_stop_.reset();
  root_begun_at_ = now;
  counters_.checkpoint[CheckpointCounter::kBegun].add();
}

bool Store::keep_from(std::optional<std::uint64_t> revision, std::uint64_t bytes_max) {
  if (revision) space_.release_before(std::min(revision_before(head().prefix.revision), *revision));
  images_.defer_rewrites(revision.has_value());
  return space_.retired_bytes() <= bytes_max;
}

void Store::drop_uncommitted() {
  for (TakenCut& taken : std::exchange(cuts_, {})) {
    written_.push_back(std::move(taken.written));
    recycle(std::move(taken.cut));
  }
  for (const WrittenCut& cut : std::exchange(written_, {})) {
    for (const Extent& piece : cut.pieces) space_.release(piece.offset);
  }
  loaded_summaries_.clear();
  root_stop_.reset();
  fetched_.discard();
  images_.reset();
}

void Store::fail(const std::string& why, Nanos now) {
  if (retry_at_ == kNever) counters_.checkpoint[CheckpointCounter::kFailed].add();
  if (!std::exchange(has_told_failure_, true)) {
    options_.tell("warning: " + disk_.disk().name() + ": no checkpoint can be written: " + why +
                  ". The replica goes on, keeps its last checkpoint, and tries again");
  }
  roots_.abandon();
  drop_uncommitted();
  for (std::uint32_t unit = 0; unit < link_.units.count(); ++unit) mark_missing(unit);
  link_.records.store(false, std::memory_order_relaxed);
  retry_at_ = now + options_.retry_after;
}

Nanos Store::deadline(Nanos now) const {
  const std::size_t writes = writer_.writes_under_way();
  const bool is_busy = !disk_.has_only_background_transfers() || writer_.has_failed() ||
                       (writes != 0 ? is_urgent() : roots_.is_writing());
  if (is_busy) return now;
  Nanos next = std::min(retry_at_, written_.empty() ? kNever : now + kMillisecond);
  if (disk_.is_busy()) next = std::min(next, polled_at_ + kBackgroundPollEvery);
  if (!cuts_.empty() && writes < kWritesMax) next = std::min(next, next_write_at());
  if ((images_.is_writing() || fetched_.has_full_pack()) && writes < kImageWritesMax) {
    next = std::min(next, next_image_at());
  }
  return std::max(now, next);
}

}  // namespace annulus::recovery
