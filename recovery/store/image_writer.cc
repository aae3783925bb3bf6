#include "recovery/store/image_writer.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using statemachine::ImageCopy;

/// These units get their images first. The others follow in turn.
constexpr std::uint64_t kGapRank = 0;
constexpr std::uint64_t kAskedForRank = 1;

/// The bytes of a tail earn this percentage in bytes of images that free space. That spreads the
/// work, and bounds what a large state writes. It suffices for kStoredPercentMax, at which a unit
/// has a tail of three times its image when its turn comes.
constexpr std::uint64_t kImagePercentOfTails = 40;

/// Each cut saves the whole session directory, so a large state gets larger steps and no more cuts.
constexpr std::uint64_t kImageStepsMax = 32;
constexpr std::uint64_t kStepBytesPerDirectoryByte = 8;

/// Cuts with few writes make many small pieces, each of which a start has to list and read. Images
/// cannot lower the number of extents that a large state needs anyway.
bool has_many_small_extents(const Catalog& catalog, const StoreOptions& options) {
  const std::uint64_t usual_bytes_least = options.pack_bytes / 16;
  return catalog.extents > options.small_extents_max +
                               (catalog.image_bytes + catalog.piece_bytes) / usual_bytes_least;
}

std::uint32_t unit_with_oldest_piece(const Catalog& catalog) {
  const auto oldest = std::ranges::min_element(catalog.units, {}, [](const StoredUnit& unit) {
    return unit.pieces.empty() ? ~std::uint64_t{0} : unit.pieces.front().cut.get();
  });
  return static_cast<std::uint32_t>(oldest - catalog.units.begin());
}

}  // namespace

ImageWriter::ImageWriter(statemachine::StorageLink& link, const Catalog& catalog,
                         ExtentWriter& writer, SpaceMap& space, const StoreOptions& options,
                         StoreCounters& counters)
    : link_(link),
      catalog_(catalog),
      writer_(writer),
      space_(space),
      options_(options),
      counters_(counters),
      units_(link.units.count()),
      next_in_turn_(place_in_turn(unit_with_oldest_piece(catalog))) {}

void ImageWriter::mark_gap(std::uint32_t unit, std::uint64_t cut) {
  gaps_ += units_[unit].gap_at == 0 ? 1 : 0;
  units_[unit].gap_at = cut;
  schedule_at_ = 0;
}

void ImageWriter::mark_incomplete(std::uint32_t unit, std::uint64_t cut) {
  if (closing_cut_ == 0) return mark_gap(unit, cut);
  units_[unit].later_gap_at = cut;
}

void ImageWriter::rewrite(std::uint32_t unit, std::uint64_t cut) {
  rewrites_ += std::exchange(units_[unit].rewrite_at, cut) == 0 ? 1 : 0;
  schedule_at_ = 0;
}

void ImageWriter::defer_rewrites(bool defers) {
  if (std::exchange(defers_rewrites_, defers) != defers && is_rewriting()) schedule_at_ = 0;
}

void ImageWriter::end_closing() {
  if (std::exchange(closing_cut_, 0) == 0) return;
  for (std::uint32_t number = 0; number < units_.size(); ++number) {
    const std::uint64_t cut = std::exchange(units_[number].later_gap_at, 0);
    if (cut > units_[number].gap_at) mark_gap(number, cut);
  }
  schedule_at_ = 0;
}

void ImageWriter::allow_closing(bool is_due_at_cut) {
  if (closing_cut_ != 0) return;
  if (gaps_ == 0 || (is_due_at_cut && images_left_owed_ != 0)) ask_for_owed_images(is_due_at_cut);
}

/// Under a load that leaves gaps at every cut, images of different cuts never add up to a root.
void ImageWriter::ask_for_owed_images(bool wants_all) {
  const std::uint64_t step = std::max({options_.image_bytes_per_cut, live_bytes_ / kImageStepsMax,
                                       catalog_.directory.size() * kStepBytesPerDirectoryByte});
  awaits_closing_cut_ = true;
  tell_preference();
  link_.owed_bytes_wanted.store(
      wants_all || do_gaps_recur_ ? INT64_MAX : static_cast<std::int64_t>(step),
      std::memory_order_relaxed);
}

/// New gaps could keep a root that is already late from ever being complete. They could also cost a
/// backup, which is among the readers, the root at its marker.
void ImageWriter::tell_preference() {
  using enum statemachine::StorageLink::SmallerImages;
  const bool allows_gaps = !defers_rewrites_ && (gaps_ == 0 || closing_cut_ != 0);
  // A class that gets its image at the awaited cut needs its tail until the others have theirs.
  const auto wanted = !allows_gaps ? kNever : awaits_closing_cut_ ? kAtClosingCut : kAlways;
  if (link_.smaller_images.load(std::memory_order_relaxed) != wanted) {
    link_.smaller_images.store(wanted, std::memory_order_relaxed);
  }
}

void ImageWriter::on_cut(const statemachine::Cut& cut, std::uint64_t number,
                         std::uint64_t tail_bytes) {
  if (cut.closes_gaps) {
    end_closing();
    awaits_closing_cut_ = false;
    const std::uint32_t left_before = std::exchange(images_left_owed_, cut.images_left_owed);
    do_gaps_recur_ = left_before != 0 && images_left_owed_ >= left_before;
    closing_cut_ = gaps_ != 0 && images_left_owed_ == 0 ? number : 0;
    closing_instance_ = cut.through;
  }
  for (const std::uint32_t unit : cut.images) {
    // The engine begins an owed image even if the unit's last one is not in a root yet.
    const auto last = std::ranges::find(copied_, unit, &Image::unit);
    if (last != copied_.end()) {
      drop(*last);
      copied_.erase(last);
    }
    set_state(units_[unit], State::kBegun);
    copying_.push_back({unit, number, cut.through});
  }
  const auto earned = static_cast<std::int64_t>(tail_bytes * kImagePercentOfTails / 100);
  credit_ = std::min(credit_, static_cast<std::int64_t>(options_.cut_bytes_least)) + earned;
  schedule_at_ = 0;
}

void ImageWriter::discard(const statemachine::Cut& cut) {
  if (cut.closes_gaps) awaits_closing_cut_ = false;
  schedule_at_ = 0;
  for (const std::uint32_t unit : cut.images) {
    end_copy(unit);
    set_state(units_[unit], State::kIdle);
  }
}

void ImageWriter::set_state(Unit& unit, State state) {
  wanted_ -= unit.state == State::kWanted ? 1 : 0;
  wanted_ += state == State::kWanted ? 1 : 0;
  unit.state = state;
}

void ImageWriter::want(std::uint32_t number) {
  Unit& unit = units_[number];
  set_state(unit, State::kWanted);
  unit.expected_bytes = std::max(unit.weight, bytes_of(catalog_.units[number].image));
  bytes_under_way_ += unit.expected_bytes;
  unit.uses_credit = unit.gap_at == 0 && unit.rewrite_at == 0;
  credit_ -= static_cast<std::int64_t>(unit.uses_credit ? unit.expected_bytes : 0);
  link_.images[number].want();
}

/// A closing cut is given up if a unit with a gap is left without an image.
void ImageWriter::drop_obsolete() {
  std::erase_if(copied_, [this](const Image& image) {
    const bool is_obsolete = image.cut < units_[image.unit].gap_at;
    if (is_obsolete) drop(image);
    return is_obsolete;
  });
  const auto closes_gap = [this](const Image& image) {
    return units_[image.unit].gap_at != 0 && image.cut <= closing_cut_;
  };
  if (closing_cut_ == 0 || !copying_.empty() || std::ranges::count_if(copied_, closes_gap) == gaps_)
    return;
  end_closing();
  drop_obsolete();
}

void ImageWriter::schedule(Nanos now) {
  drop_obsolete();
  schedule_at_ = kNever;
  if (awaits_closing_cut_ || closing_cut_ != 0) return;
  // The space also counts replaced extents that share a write with some that are still needed.
  const bool is_file_large = space_.used_bytes() - space_.retired_bytes() >
                             live_bytes_ * kStoredPercentMax / 100 + options_.cut_bytes_least;
  // A unit that is not loaded yet cannot be copied, and would hold up the cuts during the load.
  const bool is_loading =
      link_.phase.load(std::memory_order_relaxed) == statemachine::StorageLink::Phase::kLoading;
  const auto is_rewrite_due = [&] {
    return !is_loading &&
           ((is_file_large && credit_ > 0) || has_many_small_extents(catalog_, options_));
  };
  const auto is_asked_for = [this](const Unit& unit) {
    return unit.rewrite_at != 0 && !defers_rewrites_;
  };
  if (gaps_ == 0 && !is_rewriting() && !is_rewrite_due()) return;
  bool is_any_owed = false;
  std::vector<std::pair<std::uint64_t, std::uint32_t>> candidates;  // by urgency
  for (std::uint32_t number = 0; number < units_.size(); ++number) {
    const Unit& unit = units_[number];
    const std::vector<Extent>& pieces = catalog_.units[number].pieces;
    if (unit.state != State::kIdle) continue;
    if (unit.gap_at == 0 && !is_asked_for(unit) && pieces.empty()) continue;
    if (unit.gap_at != 0 && link_.images[number].is_owed()) {
      is_any_owed = true;
    } else if (now < unit.retry_at) {
      schedule_at_ = std::min(schedule_at_, unit.retry_at);
    } else if (unit.gap_at != 0 || is_asked_for(unit)) {
      candidates.emplace_back(unit.gap_at != 0 ? kGapRank : kAskedForRank, number);
    } else {
      const std::uint32_t turn = place_in_turn(number) - next_in_turn_;  // It wraps around.
      candidates.emplace_back(kAskedForRank + 1 + turn, number);
    }
  }
  // A unit that is still being copied could not get another image at the closing cut.
  if (is_any_owed && !copying_.empty()) return;
  std::ranges::sort(candidates);
  for (const auto& [rank, number] : candidates) {
    const bool is_due = rank <= kAskedForRank || is_rewrite_due();
    const bool has_room = bytes_under_way_ < options_.image_bytes_under_way;
    // Gaps that do not recur are closed first, a few at a time.
    if (rank == kGapRank && !has_room) return;
    if (!is_due || !has_room) break;
    want(number);
    if (rank > kAskedForRank) next_in_turn_ = place_in_turn(number) + 1;
  }
  if (is_any_owed) ask_for_owed_images(false);
}

void ImageWriter::poll(Nanos now, bool may_write) {
  if (may_write && !copying_.empty()) write_pack(now);
  if (now >= schedule_at_) schedule(now);
  tell_preference();
}

/// Small images share a pack. Each has at most one extent in it.
void ImageWriter::write_pack(Nanos now) {
  Pack pack(options_.pack_bytes);
  std::size_t touched = 0;
  while (touched < copying_.size()) {
    const Image& image = copying_[touched++];
    ImageCopy& copy = link_.images[image.unit];
    const std::span<std::byte> room = pack.room();
    std::size_t used = 0;
    while (const std::size_t count = copy.read(room.subspan(used), used != 0 || !pack.empty())) {
      used += count;
    }
    const Extent name{
        .cut = image.cut, .unit = raw(link_.units.name(image.unit)), .kind = ExtentKind::kImage};
    if (used != 0) pack.add(name, used);
    if (copy.progress() == ImageCopy::Progress::kCopying) break;
  }
  std::vector<Extent> written;
  writer_.write(pack, written);
  counters_.file[StoreCounter::kSegmentsWritten].add(written.size());
  for (auto extent = written.begin(); touched != 0; --touched) {
    Image& image = copying_.front();
    Unit& unit = units_[image.unit];
    if (extent != written.end() && extent->unit == raw(link_.units.name(image.unit))) {
      image.extents.push_back(*extent++);
    }
    const ImageCopy::Progress progress = link_.images[image.unit].progress();
    if (progress == ImageCopy::Progress::kCopying) break;
    const std::uint64_t expected = unit.expected_bytes;
    const bool uses_credit = unit.uses_credit && unit.gap_at == 0;
    end_copy(image.unit);
    if (progress == ImageCopy::Progress::kDone) {
      if (uses_credit) credit_ -= static_cast<std::int64_t>(bytes_of(image.extents) - expected);
      image.writes_awaited = writer_.begun();
      copied_.push_back(std::move(image));
    } else {
      counters_.checkpoint[CheckpointCounter::kGivenUp].add();
      if (link_.units.is_whole_service(image.unit)) unit.retry_at = now + options_.retry_after;
      drop(image);
    }
    copying_.pop_front();
  }
}

void ImageWriter::end_copy(std::uint32_t unit) {
  link_.end_image(unit);
  bytes_under_way_ -= std::exchange(units_[unit].expected_bytes, 0);
  units_[unit].uses_credit = false;
  schedule_at_ = 0;
}

void ImageWriter::drop(const Image& image) {
  for (const Extent& extent : image.extents) space_.release(extent.offset);
  set_state(units_[image.unit], State::kIdle);
  schedule_at_ = 0;
}

bool ImageWriter::awaits_cut() const {
  if (gaps_ == 0) return false;
  if (awaits_closing_cut_ || wanted_ == 0) return awaits_closing_cut_;
  return std::ranges::any_of(
      units_, [](const Unit& unit) { return unit.gap_at != 0 && unit.state == State::kWanted; });
}

bool ImageWriter::is_usable(const Image& image, std::uint64_t cut) const {
  return writer_.has_written(image.writes_awaited) && image.cut <= cut &&
         image.cut >= units_[image.unit].gap_at;
}

bool ImageWriter::completes(std::uint64_t cut) const {
  return gaps_ == 0 || (gaps_ <= copied_.size() &&
                        gaps_ == std::ranges::count_if(copied_, [&](const Image& image) {
                          return units_[image.unit].gap_at != 0 && is_usable(image, cut);
                        }));
}

std::vector<ImageWriter::Image> ImageWriter::take(std::uint64_t cut) {
  std::vector<Image> taken;
  std::vector<Image> left;
  for (Image& image : copied_) {
    (is_usable(image, cut) ? taken : left).push_back(std::move(image));
  }
  copied_ = std::move(left);
  for (const Image& image : taken) {
    Unit& unit = units_[image.unit];
    gaps_ -= std::exchange(unit.gap_at, 0) != 0 ? 1 : 0;
    if (image.cut >= unit.rewrite_at) rewrites_ -= std::exchange(unit.rewrite_at, 0) != 0 ? 1 : 0;
    if (unit.rewrite_at != 0) schedule_at_ = 0;
    set_state(unit, State::kIdle);
  }
  counters_.file[StoreCounter::kImagesWritten].add(taken.size());
  if (cut == closing_cut_) end_closing();
  return taken;
}

/// An image that is only wanted stays so, since the engine may be accepting it.
void ImageWriter::reset() {
  for (const Image& image : std::exchange(copying_, {})) {
    end_copy(image.unit);
    drop(image);
  }
  for (const Image& image : std::exchange(copied_, {})) drop(image);
  end_closing();
  for (Unit& unit : units_) unit.gap_at = unit.rewrite_at = 0;
  gaps_ = rewrites_ = images_left_owed_ = 0;
  do_gaps_recur_ = false;
  credit_ = 0;
}

}  // namespace annulus::recovery
