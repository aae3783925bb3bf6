// Decides which units get a new image, and writes those. A unit needs one if its tail has a gap,
// which the engine also leaves when the image is smaller. The engine begins the images that it owes
// a few at a time, at cuts that follow each other. The last of these is the *closing cut*, and the
// next root is as of that. Other images only free space: while the file holds too much beyond the
// live bytes, they go to the units in turn.
#pragma once

#include <cstdint>
#include <deque>
#include <vector>

#include "recovery/store/catalog.h"
#include "recovery/store/extent_writer.h"
#include "recovery/store/store_options.h"
#include "statemachine/storage/storage_link.h"

namespace annulus::recovery {

/// Images are rewritten while the space in use exceeds this percentage of the live bytes.
constexpr std::uint64_t kStoredPercentMax = 250;

/// Units get new images in the order of this. Neighbouring key classes have one owner, which has to
/// copy what it changes before the store has. So the golden ratio spreads the images of a cut out.
constexpr std::uint32_t place_in_turn(std::uint32_t unit) { return unit * 0x9e3779b9U; }

class ImageWriter {
 public:
  struct Image {
    std::uint32_t unit = 0;
    std::uint64_t cut = 0;
    consensus::Instance instance{};
    std::vector<Extent> extents = {};
    std::uint64_t writes_awaited = 0;
  };

  /// All arguments outlive it.
  ImageWriter(statemachine::StorageLink& link, const Catalog& catalog, ExtentWriter& writer,
              SpaceMap& space, const StoreOptions& options, StoreCounters& counters);

  /// The unit cannot be rebuilt from what was stored before this cut.
  void mark_gap(std::uint32_t unit, std::uint64_t cut);
  /// The unit's piece of this cut lacks records.
  void mark_incomplete(std::uint32_t unit, std::uint64_t cut);
  /// Whether a gap needs a cut that follows `instance`.
  bool has_gaps_after(consensus::Instance instance) const {
    return gaps_ != 0 && (closing_cut_ == 0 || closing_instance_ > instance);
  }
  /// The unit is to get an image of this cut or a later one, however short its tail is.
  void rewrite(std::uint32_t unit, std::uint64_t cut);
  bool is_rewriting() const { return rewrites_ != 0; }
  /// While this is set, rewrite() begins no images.
  void defer_rewrites(bool defers);
  bool defers_rewrites() const { return defers_rewrites_; }
  /// Whether an image that is still to begin will replace the unit's piece of the next cut.
  bool needs_no_piece(std::uint32_t unit) const {
    return units_[unit].gap_at != 0 && units_[unit].state != State::kBegun;
  }
  void set_weight(std::uint32_t unit, std::uint64_t weight) { units_[unit].weight = weight; }
  void set_live_bytes(std::uint64_t bytes) { live_bytes_ = bytes; }
  std::uint64_t live_bytes() const { return live_bytes_; }

  /// Lets the engine's next cut close the gaps that it leaves, unless earlier gaps are still open.
  /// If a root `is_due_at_cut`, all images that the engine owes begin there.
  void allow_closing(bool is_due_at_cut);
  /// Takes the images that begin at a cut, whose pieces have `tail_bytes`.
  void on_cut(const statemachine::Cut& cut, std::uint64_t number, std::uint64_t tail_bytes);
  /// Ends the images of a cut that is not stored.
  void discard(const statemachine::Cut& cut);
  /// Asks for images, and writes at most one pack.
  void poll(Nanos now, bool may_write);
  bool is_writing() const { return !copying_.empty(); }
  /// Whether closing the gaps has to wait for another cut.
  bool awaits_cut() const;
  /// Whether the cut follows a closing cut whose root has not been begun.
  bool postpones(std::uint64_t cut) const { return closing_cut_ != 0 && cut > closing_cut_; }
  /// No root will be as of the closing cut any more.
  void end_closing();

  /// Whether take() would close all gaps of a root at this cut.
  bool completes(std::uint64_t cut) const;
  /// Gives up the durable images that such a root can have.
  std::vector<Image> take(std::uint64_t cut);
  /// Drops all images and gaps.
  void reset();

 private:
  enum class State : std::uint8_t { kIdle, kWanted, kBegun };
  struct Unit {
    State state = State::kIdle;
    std::uint64_t gap_at = 0;        // a cut; 0 if there is no gap
    std::uint64_t later_gap_at = 0;  // one that follows the closing cut
    std::uint64_t rewrite_at = 0;    // a cut; 0 unless rewrite() has asked for an image
    std::uint64_t weight = 0;
    std::uint64_t expected_bytes = 0;  // of the image that is under way
    bool uses_credit = false;          // for that image
    Nanos retry_at = 0;
  };

  void set_state(Unit& unit, State state);
  void ask_for_owed_images(bool wants_all);
  void tell_preference();
  void drop_obsolete();
  void schedule(Nanos now);
  void want(std::uint32_t unit);
  void write_pack(Nanos now);
  void end_copy(std::uint32_t unit);
  void drop(const Image& image);
  bool is_usable(const Image& image, std::uint64_t cut) const;

  statemachine::StorageLink& link_;
  const Catalog& catalog_;
  ExtentWriter& writer_;
  SpaceMap& space_;
  const StoreOptions& options_;
  StoreCounters& counters_;
  std::vector<Unit> units_;
  std::uint32_t gaps_ = 0;
  std::uint32_t wanted_ = 0;  // units in that state, so that no turn has to search for one
  std::uint32_t rewrites_ = 0;
  bool defers_rewrites_ = false;
  bool awaits_closing_cut_ = false;
  std::uint32_t images_left_owed_ = 0;  // by the last cut that could close gaps
  bool do_gaps_recur_ = false;          // That cut has left no fewer than the one before it.
  std::uint64_t closing_cut_ = 0;       // 0 if there is none
  consensus::Instance closing_instance_{};
  std::uint64_t live_bytes_ = 0;
  std::deque<Image> copying_;
  std::vector<Image> copied_;
  std::uint64_t bytes_under_way_ = 0;
  std::int64_t credit_ = 0;
  /// Neighbouring units share their writes, and the space of a write is free only when all of them
  /// have new images. So the turns follow the units' numbers.
  std::uint32_t next_in_turn_;  // by place_in_turn()
  Nanos schedule_at_ = 0;
};

}  // namespace annulus::recovery
