#include "recovery/store/checkpointer.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "recovery/store/state_file.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;

constexpr Nanos kReportAgain = kSecond;
/// The cuts that the engine asks for only speed up a restart, so they must not keep the disk busy.
constexpr Nanos kWantedCutInterval = 250 * kMillisecond;
/// The order is at rest when it has taken so long for 1/1,024 of `replay_bytes`. A cut then spares
/// a restart the replay, if that has at least 1/64 of them: the ticks of the clock take minutes for
/// that.
constexpr Nanos kRestAfter = kSecond;
constexpr std::uint64_t kReplayBytesPerRestByte = 1'024;
constexpr std::uint64_t kReplayBytesPerByteCutAtRest = 64;
/// The cuts of a very large state grow with it, so that a tail has only some hundred pieces.
constexpr std::uint64_t kLiveBytesPerCutByte = 128;
/// Each root has the whole session directory, which is to stay a small part of what is written.
constexpr std::uint64_t kCutBytesPerDirectoryByte = 8;
/// While the store is busy with earlier cuts, the open one may exceed its size by the smaller of
/// these.
constexpr std::uint64_t kOverdueFactor = 7;
constexpr std::uint64_t kOverdueBytesMax = 64U << 20U;
/// A loading replica makes cuts once a log is this full. The order slows down at 80 percent.
constexpr std::uint64_t kShortLogPercent = 60;
constexpr Nanos kRetryDeclinedCutAfter = 20 * kMillisecond;
/// Records count their instances from the cut before in 32 bits.
constexpr std::uint64_t kInstancesPerCutMax = 1U << 30U;

}  // namespace

Checkpointer::Checkpointer(const consensus::ReplicaRecovery::Setting& setting,
                           statemachine::StorageLink& link, std::optional<OpenedFile> file,
                           const StoreOptions& options)
    : setting_(setting), link_(link), options_(options) {
  if (!file) return;
  const bool is_due = file->is_damaged || !file->root.old_checkpoint.empty();
  store_ = &disk_store_.emplace(std::move(*file), link_, options_, counters_);
  scrubber_.emplace(*store_, link_.units, options_, counters_);
  shrinker_.emplace(*store_, link_, options_);
  upgrade_images_.emplace(*store_);
  reported_ = cut_position_ = store_->held();
  engine_records_ = true;
  if (is_due) want_root(store_->held());
}

void Checkpointer::begin_state(const Catalog& root) {
  order_bytes_ = order_bytes_at_cut_ = order_bytes_in_cuts_ = root.order_bytes;
  cut_position_ = root.through;
  has_due_cut_ = awaits_exact_cut_ = is_log_short_ = cuts_while_loading_ = false;
  release_memory();
  if (!has_disk()) return;
  store_->begin_state(root, link_.loads_begun.load(std::memory_order_relaxed) + 1);
}

void Checkpointer::owe_root() {
  if (!has_disk()) return;
  paid_by_root_ = disk_store_->next_revision();
  disk_store_->demand_root();
}

void Checkpointer::open_memory_store() {
  memory_counters_.checkpoint[CheckpointCounter::kParts].set(0);
  engine_records_ = true;
  store_ = &memory_store_.emplace(empty_file(make_memory_disk(), {}, link_.units.count()), link_,
                                  options_, memory_counters_);
}

bool Checkpointer::fall_back_to_memory() {
  if (options_.memory_for_root == nullptr || is_in_memory() || !store_ || !store_->has_failed() ||
      options_.memory_for_root() < store_->live_bytes()) {
    return false;
  }
  open_memory_store();
  return true;
}

void Checkpointer::want_root(Instance instance) {
  if (!store_) open_memory_store();
  wanted_ = std::min(instance, wanted_.value_or(instance));
}

void Checkpointer::want_exact_root(Instance position) {
  awaits_exact_cut_ = store_ && store_->stop_root_at(position);
}

void Checkpointer::release_memory() {
  if (!is_in_memory()) return;
  memory_store_.reset();
  store_ = disk_store_ ? &*disk_store_ : nullptr;
  wanted_.reset();
  link_.records.store(false, std::memory_order_relaxed);
}

void Checkpointer::on_hold(const consensus::Hold& wanted) {
  if (!has_disk() || is_in_memory()) return;
  is_log_short_ |= wanted.full >= kShortLogPercent;
  if (raw(reported_) + 1 < wanted.below) reported_ = store_->held();
  if (raw(reported_) + 1 >= wanted.below) {
    report_at_ = 0;
    return;
  }
  // The acceptors repeat their request while its root is being written.
  const Instance instance{wanted.below - 1};
  if (!store_->is_committing(instance)) want_root(instance);
  reports_next_root_ = true;
}

void Checkpointer::follow_load(bool allows_cuts, bool frees_memory) {
  cuts_while_loading_ = allows_cuts && (cuts_while_loading_ || is_log_short_ || frees_memory);
  if (cuts_while_loading_ && frees_memory) link_.wants_cut.store(true, std::memory_order_relaxed);
}

std::uint64_t Checkpointer::bytes_since_cut() const {
  return std::max(order_bytes_ - order_bytes_at_cut_,
                  link_.recorded_bytes.load(std::memory_order_relaxed) - recorded_bytes_at_cut_);
}

/// The size of a cut whose tails are written however long it waits.
std::uint64_t Checkpointer::tail_cut_bytes() const {
  return std::max(
      std::min(std::max(store_->live_bytes() / kLiveBytesPerCutByte, options_.cut_bytes_least),
               options_.replay_bytes),
      store_->catalog().directory.size() * kCutBytesPerDirectoryByte);
}

/// Waiting pays if the images of all classes are smaller than the tails of the longest cut.
std::uint64_t Checkpointer::cut_bytes() const {
  const bool is_state_small = store_->live_bytes() < options_.replay_bytes;
  return std::max(tail_cut_bytes(), is_state_small ? options_.replay_bytes : 0);
}

/// The distance of the fixed places is a power of two, so that replicas whose states differ a
/// little in size agree on it. Their tails may be longer than the order, but not without a limit.
bool Checkpointer::has_cut_bytes() const {
  if (!options_.cut_phase_percent) return bytes_since_cut() >= cut_bytes();
  const std::uint64_t distance = std::bit_floor(cut_bytes());
  const std::uint64_t shift = distance * *options_.cut_phase_percent / 100;
  const std::uint64_t left_at_cut = distance - ((order_bytes_at_cut_ + shift) & (distance - 1));
  return order_bytes_ - order_bytes_at_cut_ >= left_at_cut || bytes_since_cut() >= 2 * distance;
}

/// A whole service always writes its tail, because its image takes a pause and may fail.
bool Checkpointer::is_cut_full() const {
  return has_cut_bytes() || (has_disk() && link_.needs_cut.load(std::memory_order_relaxed)) ||
         link_.whole_service_bytes.load(std::memory_order_relaxed) - whole_service_bytes_at_cut_ >=
             tail_cut_bytes();
}

bool Checkpointer::is_cut_wanted() const {
  if (!has_disk() || !options_.cuts_early) return false;
  const std::uint64_t ordered = order_bytes_ - order_bytes_at_cut_;
  if (link_.wants_cut.load(std::memory_order_relaxed) &&
      turn_.ran_at >= cut_at_ + kWantedCutInterval) {
    return true;
  }
  return turn_.ran_at - busy_at_ >= kRestAfter && !is_order_busy() &&
         ordered >= options_.replay_bytes / kReplayBytesPerByteCutAtRest;
}

bool Checkpointer::is_order_busy() const {
  return order_bytes_ - order_bytes_when_busy_ > options_.replay_bytes / kReplayBytesPerRestByte;
}

bool Checkpointer::keeps_up() {
  if (!store_) {
    overdue_bytes_ = UINT64_MAX;
    return true;
  }
  overdue_bytes_ = cut_bytes() + std::min(kOverdueFactor * cut_bytes(), kOverdueBytesMax);
  return cuts_delivered_.size() + store_->cuts_waiting() < statemachine::kCutsUnderWayMax ||
         !is_cut_overdue();
}

bool Checkpointer::cut_if_due(Instance position) {
  has_due_cut_ = false;
  if (cuts_while_loading_ && (position < cut_position_ || turn_.ran_at < retry_cut_at_))
    return false;
  const bool records = link_.records.load(std::memory_order_relaxed);
  if (!records) awaits_exact_cut_ = false;
  if (!records && !engine_records_) return false;
  const std::size_t under_way = cuts_delivered_.size() + (store_ ? store_->cuts_waiting() : 0);
  if (under_way >= statemachine::kCutsUnderWayMax) return false;
  // Only a store that has all earlier cuts can tell which images are still owed.
  if (awaits_exact_cut_ && !cuts_delivered_.empty()) return false;
  if (records && wanted_ && position >= *wanted_) {
    store_->demand_root(*wanted_);
    wanted_.reset();
  }
  const bool is_due = !records || awaits_exact_cut_ || is_cut_full() ||
                      position - cut_position_ >= kInstancesPerCutMax ||
                      (under_way == 0 && (is_cut_wanted() || store_->needs_cut(position)));
  if (!is_due) return false;
  if (records && cuts_delivered_.empty()) store_->prepare_cut(awaits_exact_cut_);
  has_due_cut_ = !setting_.deliveries.push({consensus::DeliveryKind::kCut, position});
  if (has_due_cut_) return true;
  awaits_exact_cut_ = false;
  cuts_delivered_.push_back(order_bytes_);
  order_bytes_at_cut_ = order_bytes_;
  recorded_bytes_at_cut_ = link_.recorded_bytes.load(std::memory_order_relaxed);
  whole_service_bytes_at_cut_ = link_.whole_service_bytes.load(std::memory_order_relaxed);
  cut_position_ = position;
  cut_at_ = turn_.ran_at;
  link_.wants_cut.store(false, std::memory_order_relaxed);
  link_.needs_cut.store(false, std::memory_order_relaxed);
  engine_records_ = records;
  return true;
}

void Checkpointer::prepare_store_turn(bool is_verified) {
  for (std::unique_ptr<statemachine::Cut> cut;
       !cuts_delivered_.empty() && link_.sealed_cuts.pop(cut); cuts_delivered_.pop_front()) {
    if (cut == nullptr) {
      retry_cut_at_ = turn_.ran_at + kRetryDeclinedCutAfter;
      engine_records_ = true;
      continue;
    }
    order_bytes_in_cuts_ = cuts_delivered_.front();
    if (store_) {
      // A new store in memory lacks all before its first cut, even if the engine still records.
      if (is_in_memory() && memory_counters_.checkpoint[CheckpointCounter::kParts].get() == 0) {
        cut->is_recorded = false;
      }
      store_->take(std::move(cut), cuts_delivered_.front());
      continue;
    }
    for (const std::uint32_t unit : cut->images) link_.end_image(unit);
  }
  // A replica of another history must keep the root that it came with.
  const consensus::HistoryCheck& check = setting_.check;
  turn_.mark = check.may_copy_state() ? std::optional(check.history().mark()) : std::nullopt;
  turn_.is_verified = is_verified;
  if (store_) {
    store_->set_recovering(owes_root());
    store_->follow_order(order_bytes_, turn_.ran_at);
  }
  if (is_order_busy()) {
    order_bytes_when_busy_ = order_bytes_;
    busy_at_ = turn_.ran_at;
  }
  turn_.service_upgrades =
      owes_root() ? 0 : count_service_upgrades(setting_.configuration.versions);
  if (store_ && is_named(setting_.founding.own())) store_->set_founding(setting_.founding.own());
}

/// The store also has work that no deadline announces, such as images that have become due.
bool Checkpointer::is_store_turn_due(Nanos now) const {
  return store_ &&
         now >= std::min({turn_.ran_at + kMillisecond, turn_.upkeep_at, store_->deadline(now)});
}

dataplane::PollResult Checkpointer::run_store(Nanos now) {
  if (!store_) return {};
  const std::uint64_t transfers = store_->disk().transfers_begun();
  turn_.ran_at = now;
  turn_.has_committed |= store_->poll(now, turn_.mark) && !is_in_memory();
  turn_.upkeep_at = kNever;
  if (is_in_memory()) {
    if (disk_store_) disk_store_->extend_pause(now);
  } else if (turn_.is_verified) {
    turn_.upkeep_at = std::min({scrubber_->poll(now), shrinker_->poll(now),
                                upgrade_images_->poll(turn_.service_upgrades, now)});
  }
  return {static_cast<std::uint32_t>(store_->disk().transfers_begun() - transfers),
          std::min(turn_.upkeep_at, store_->deadline(now))};
}

Nanos Checkpointer::tick(Nanos now, consensus::Effects& effects) {
  const Nanos cuts_at = cuts_delivered_.empty() ? kNever : now;
  if (!store_) return cuts_at;
  if (is_in_memory()) return std::min(cuts_at, store_->deadline(now));
  if (std::exchange(turn_.has_committed, false)) {
    const bool pays = owes_root() && store_->head().prefix.revision >= paid_by_root_;
    if (pays) paid_by_root_ = 0;
    if (std::exchange(reports_next_root_, false) || pays) {
      reported_ = store_->held();
      report_at_ = now;
    }
  }
  if (upgrade_images_->upgrades_stored() != upgrades_stored()) {
    // The logs can then be trimmed, so that a new replica does not replay older commands either.
    upgrades_stored_.set(upgrade_images_->upgrades_stored());
    reported_ = store_->held();
    report_at_ = now;
  }
  counters_.checkpoint[CheckpointCounter::kOwed].set(owes_root() && turn_.is_verified ? 1 : 0);
  const bool may_report = (turn_.is_verified || cuts_while_loading_) && setting_.check.plausible();
  if (may_report && now >= report_at_) report(now, effects);
  return std::min(
      {cuts_at, may_report ? report_at_ : kNever, turn_.upkeep_at, store_->deadline(now)});
}

/// While a root is owed, the one on disk may be damaged, so nothing is claimed.
void Checkpointer::report(Nanos now, consensus::Effects& effects) {
  for (const consensus::Member& acceptor : setting_.configuration.acceptors) {
    if (effects.room() < 2 || !store_->disk().disk().in_place()) break;
    effects.send_now(acceptor.endpoint, consensus::MessageType::kHeld,
                     consensus::Held{owes_root() ? 1 : raw(reported_) + 1});
  }
  report_at_ = now + kReportAgain;
}

}  // namespace annulus::recovery
