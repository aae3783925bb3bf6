// A replica's state on its disk: for each unit an image and a tail. The store takes the engine's
// cuts, writes their pieces, and commits a root whenever every unit can be rebuilt as of the newest
// cut. The core of the network stage owns it.
//
// Rules:
// - A root names only what is durable. What it names stays until two later roots are durable, and
//   as long as a peer reads it.
// - After a failed write the engine stops recording. The last root stays, and after a pause all
//   units get new images.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <vector>

#include "recovery/store/fetched_units.h"
#include "recovery/store/image_writer.h"
#include "recovery/store/root_writer.h"
#include "recovery/store/write_pace.h"

namespace annulus::recovery {

/// A state file as a start finds it. open_state_file() makes it.
struct OpenedFile {
  std::unique_ptr<Disk> disk;
  FoundRoot root;
  Catalog catalog;
  bool is_damaged = false;  // A newer root or checkpoint was skipped.
};

class Store {
 public:
  /// The references outlive it.
  Store(OpenedFile file, statemachine::StorageLink& link, const StoreOptions& options,
        StoreCounters& counters);
  ~Store() { images_.reset(); }

  StoreDisk& disk() { return disk_; }
  const SpaceMap& space() const { return space_; }
  /// Everything that it lists can be read. It is ahead of head() while a root is being written.
  const Catalog& catalog() const { return catalog_; }
  /// Catalog::live_bytes() of the state that the engine has, as of its last root.
  std::uint64_t live_bytes() const { return images_.live_bytes(); }
  const RootHead& head() const { return roots_.head(); }
  bool has_root() const { return head().index.bytes != 0; }
  consensus::Instance held() const { return consensus::Instance{head().prefix.instance.get()}; }

  /// The engine's state is being replaced by that of `root`. Cuts of the previous one are ignored.
  void begin_state(const Catalog& root, std::uint64_t loads);
  /// Takes what the load of that state fetches.
  FetchedUnits& fetched() { return fetched_; }
  /// The unit's stored image and tail are damaged, or do not lead to its state in memory.
  void mark_missing(std::uint32_t unit);
  /// Has the unit's image and tail replaced by a new image, while no peer reads the store. Roots
  /// do not wait for that.
  void rewrite(std::uint32_t unit) { images_.rewrite(unit, last_cut_ + 1); }
  bool is_rewriting() const { return images_.is_rewriting(); }
  /// A root as of `instance` or later is wanted even if nothing more is ordered.
  void demand_root(consensus::Instance instance = {}) {
    demanded_ = std::max(instance, demanded_.value_or(instance));
  }
  /// While this is set, images and fetched units are written within StoreOptions::budget.
  void set_recovering(bool is_recovering) { budget_ = is_recovering ? options_.budget : nullptr; }
  /// Keeps the next roots from going beyond `instance`, at which a cut is to follow, so that one is
  /// exactly as of it. Returns false if that is asked for another instance already. A unit whose
  /// image needs a later cut ends the attempt.
  bool stop_root_at(consensus::Instance instance);
  /// Demands a root whose parts are all written anew.
  void renew_root();
  /// Whether a cut at `position` is needed for the next root.
  bool needs_cut(consensus::Instance position) const;
  /// The revision of the first root that is not begun yet.
  std::uint64_t next_revision() const {
    return head().prefix.revision + (roots_.is_writing() ? 2 : 1);
  }
  /// Whether a root as of `instance` or later is being written.
  bool is_committing(consensus::Instance instance) const {
    return roots_.is_writing() && catalog_.through >= instance;
  }
  /// How many cuts it has been given and has not written yet.
  std::size_t cuts_waiting() const { return cuts_.size(); }
  /// Call this before asking for a cut, if take() has had all earlier ones. If it `is_exact`, a
  /// root has to be as of that very cut.
  void prepare_cut(bool is_exact = false) { images_.allow_closing(is_exact || root_stop_); }
  void take(std::unique_ptr<statemachine::Cut> cut, std::uint64_t order_bytes);

  /// Peers read the roots from this revision on. Returns false if too much is kept for them.
  bool keep_from(std::optional<std::uint64_t> revision, std::uint64_t bytes_max);
  bool has_readers() const { return images_.defers_rewrites(); }

  /// Takes how much has been ordered in all, by which the writes are paced.
  void follow_order(std::uint64_t order_bytes, Nanos now) { pace_.on_order(order_bytes, now); }
  void set_founding(consensus::FoundingId founding) { roots_.set_founding(founding); }
  /// No root is written without a `mark`. Returns true when one has become durable.
  bool poll(Nanos now, const std::optional<consensus::OrderMark>& mark);
  Nanos deadline(Nanos now) const;

  /// Whether it pauses after a failed write. It then needs no cut, and counts all units as missing.
  bool has_failed() const { return retry_at_ != kNever; }
  /// Call it instead of poll() to make that pause last.
  void extend_pause(Nanos now) {
    disk_.poll();
    retry_at_ = now + options_.retry_after;
  }

 private:
  /// What a root needs of one cut, or of several that follow each other.
  struct WrittenCut {
    std::uint64_t number = 0;
    consensus::Instance through{};
    std::uint64_t order_bytes = 0;
    std::vector<std::byte> directory;
    std::vector<Extent> pieces;
    std::vector<std::pair<std::uint32_t, statemachine::ClassSummary>> summaries;
    std::vector<std::pair<std::uint32_t, std::uint64_t>> weights_max;  // in place of summaries
    std::uint64_t writes_awaited = 0;
    bool is_follow_up = false;  // as in statemachine::Cut
  };
  struct UnwrittenBytes {
    Extent name;
    std::span<const std::byte> bytes;
    const statemachine::TailBlock* block = nullptr;  // if it is written from where it is
  };
  struct TakenCut {
    std::unique_ptr<statemachine::Cut> cut;
    WrittenCut written;
    std::deque<UnwrittenBytes> unwritten;
    std::vector<std::byte> dependencies;
  };

  bool is_urgent() const;
  Nanos next_write_at() const;
  Nanos next_image_at() const;
  void write_pieces();
  void recycle(std::unique_ptr<statemachine::Cut> cut);
  void commit(const consensus::OrderMark& mark, Nanos now);
  void drop_uncommitted();
  void fail(const std::string& why, Nanos now);

  statemachine::StorageLink& link_;
  const StoreOptions& options_;
  StoreCounters& counters_;
  StoreDisk disk_;
  Catalog catalog_;
  SpaceMap space_;
  ExtentWriter writer_{disk_, space_};
  RootWriter roots_;
  ImageWriter images_{link_, catalog_, writer_, space_, options_, counters_};
  FetchedUnits fetched_{link_.units, writer_, space_, options_};
  WritePace pace_{options_.paced_bytes_per_ms_least};
  DiskBudget* budget_ = nullptr;
  std::uint64_t loads_;
  std::uint64_t last_cut_;
  std::deque<TakenCut> cuts_;
  std::deque<WrittenCut> written_;  // not in a root yet
  std::vector<std::pair<std::uint32_t, statemachine::ClassSummary>> loaded_summaries_;
  std::optional<consensus::Instance> demanded_;
  std::optional<consensus::Instance> root_stop_;
  bool has_told_failure_ = false;
  Nanos polled_at_ = 0;
  Nanos root_begun_at_ = 0;
  Nanos retry_at_ = kNever;  // while it has failed
};

}  // namespace annulus::recovery
