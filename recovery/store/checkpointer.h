// Decides when the engine makes a cut, gives the cuts to the store, and reports to the acceptors
// what is on disk. A replica without a disk has a store in memory, and only while a peer wants its
// state. So does a standby whose disk is full. The learner calls it only while it has the store
// (storage_stage.h), unless a method says otherwise.
//
// Rules:
// - The acceptors' logs hold the recent commands, so a cut waits until a log needs room or a
//   restart would replay too much. It comes earlier where waiting would not save any writes, and
//   when the order has come to rest.
// - A replica that loads its own checkpoint makes cuts only if the logs or its memory run short,
//   because such a cut leaves classes without a recorded hash.
// - What is reported is on disk, whole, because acceptors trim their logs by it. A newer root is
//   reported only when they ask, so that the logs stay of use to replicas that lag.
// - A state that came from another replica is written at once, and so is a damaged one.
// - The report is repeated, because acceptors restart and messages are lost.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>

#include "consensus/learner/replica_recovery.h"
#include "recovery/store/scrubber.h"
#include "recovery/store/shrinker.h"
#include "recovery/store/store.h"
#include "recovery/store/upgrade_images.h"

namespace annulus::recovery {

class Checkpointer {
 public:
  /// Without a file the replica has no disk. The references outlive it.
  Checkpointer(const consensus::ReplicaRecovery::Setting& setting, statemachine::StorageLink& link,
               std::optional<OpenedFile> file, const StoreOptions& options);

  bool has_disk() const { return scrubber_.has_value(); }
  /// Null while a replica without a disk gives its state to nobody.
  Store* store() { return disk_store_ ? &*disk_store_ : store_; }
  /// The store that takes the cuts, and that peers read. It is store() unless that has failed.
  Store* active_store() { return store_; }
  bool is_in_memory() const { return memory_store_.has_value(); }
  /// Makes a store in memory the active one until release_memory(), if the disk has failed and the
  /// options allow that. Returns whether it has done so.
  bool fall_back_to_memory();

  /// The engine is about to be given `root` as its next load.
  void begin_state(const Catalog& root);
  /// The state has come partly or wholly from elsewhere.
  void owe_root();
  bool owes_root() const { return paid_by_root_ != 0; }
  /// Has a root written that is as of `instance` or later, as soon as the replica has got there.
  void want_root(consensus::Instance instance);
  /// No peer wants the state any more.
  void release_memory();
  /// Begins a pass of the scrubber, unless one is under way.
  void scrub(Nanos now) {
    if (scrubber_) scrubber_->begin_pass(now);
  }
  void on_hold(const consensus::Hold& wanted);
  /// Call it once a turn. `allows_cuts` is as in RootToLoad, and false without a load.
  /// `frees_memory` says that the replica takes no more values until it has made a cut.
  void follow_load(bool allows_cuts, bool frees_memory);
  bool cuts_while_loading() const { return cuts_while_loading_; }

  /// Counts a value that goes to the engine. This and the plain getters work without the store.
  void on_delivered(std::uint32_t bytes) { order_bytes_ += bytes + kBytesPerValue; }
  std::uint64_t order_bytes() const { return order_bytes_; }
  /// The value of order_bytes() at the last cut that the engine has made of its present state.
  std::uint64_t order_bytes_in_cuts() const { return order_bytes_in_cuts_; }
  /// False while the disk is so far behind that the tails would take too much memory.
  bool keeps_up();
  /// Approximates keeps_up() without the store, from the limit that keeps_up() last computed.
  bool is_cut_overdue() const { return bytes_since_cut() >= overdue_bytes_; }
  /// Delivers a cut if one is due. All up to `position` is with the engine, whose state is whole
  /// unless cuts_while_loading(). Returns true if one was due.
  bool cut_if_due(consensus::Instance position);
  bool has_due_cut() const { return has_due_cut_; }
  /// Makes a cut due at `position`, and has a root written of exactly that cut if the store can.
  void want_exact_root(consensus::Instance position);
  /// No later value may go to the engine until that cut has, or has been given up.
  bool awaits_exact_cut() const { return awaits_exact_cut_; }
  void give_up_exact_cut() { awaits_exact_cut_ = false; }

  /// Gives the engine's cuts to the store. Nothing is scrubbed or reported unless the stored state
  /// `is_verified`.
  void prepare_store_turn(bool is_verified);
  bool is_store_turn_due(Nanos now) const;
  /// Does a bounded part of the store's copying, hashing and I/O. The storage stage may call it.
  dataplane::PollResult run_store(Nanos now);
  /// Reports what the store has made durable. Returns when to be called again.
  Nanos tick(Nanos now, consensus::Effects& effects);
  StoreCounters& counters() { return counters_; }
  /// See UpgradeImages. Any thread may call it.
  std::uint64_t upgrades_stored() const { return upgrades_stored_.get(); }

 private:
  /// About what replaying a value costs beside its bytes.
  static constexpr std::uint32_t kBytesPerValue = 256;

  void open_memory_store();
  std::uint64_t bytes_since_cut() const;
  std::uint64_t tail_cut_bytes() const;
  std::uint64_t cut_bytes() const;
  bool has_cut_bytes() const;
  bool is_cut_full() const;
  bool is_cut_wanted() const;
  bool is_order_busy() const;
  void report(Nanos now, consensus::Effects& effects);

  const consensus::ReplicaRecovery::Setting setting_;
  statemachine::StorageLink& link_;
  const StoreOptions options_;
  StoreCounters counters_;
  StoreCounters memory_counters_;  // are not exported, since such a root is no checkpoint
  std::optional<Store> disk_store_;
  std::optional<Store> memory_store_;
  Store* store_ = nullptr;  // the active one of these two
  std::optional<Scrubber> scrubber_;
  std::optional<Shrinker> shrinker_;
  std::optional<UpgradeImages> upgrade_images_;
  dataplane::Counter upgrades_stored_;
  std::uint64_t order_bytes_ = 0;
  std::uint64_t order_bytes_in_cuts_ = 0;
  std::uint64_t order_bytes_when_busy_ = 0;
  Nanos busy_at_ = 0;
  // As of the last cut that was delivered.
  std::uint64_t order_bytes_at_cut_ = 0;
  std::uint64_t recorded_bytes_at_cut_ = 0;
  std::uint64_t whole_service_bytes_at_cut_ = 0;
  consensus::Instance cut_position_{};
  Nanos cut_at_ = 0;
  std::deque<std::uint64_t> cuts_delivered_;  // their order bytes, until the engine returns them
  bool engine_records_ = false;
  bool has_due_cut_ = false;  // for which the ring had no room
  bool awaits_exact_cut_ = false;
  bool is_log_short_ = false;  // An acceptor has said so since begin_state().
  bool cuts_while_loading_ = false;
  Nanos retry_cut_at_ = 0;  // after the engine has declined one
  std::optional<consensus::Instance> wanted_;
  std::uint64_t paid_by_root_ = 0;  // the revision that pays what is owed; 0 if nothing is
  consensus::Instance reported_{};
  bool reports_next_root_ = false;
  Nanos report_at_ = 0;
  std::uint64_t overdue_bytes_ = UINT64_MAX;

  /// What the learner and the store's turns tell each other.
  struct StoreTurn {
    std::optional<consensus::OrderMark> mark;
    std::uint64_t service_upgrades = 0;
    bool is_verified = false;
    bool has_committed = false;
    Nanos ran_at = 0;
    Nanos upkeep_at = kNever;  // for the scrubber, the shrinker and the images after an upgrade
  } turn_;
};

}  // namespace annulus::recovery
