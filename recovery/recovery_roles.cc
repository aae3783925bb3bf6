#include "recovery/recovery_roles.h"

#include <algorithm>
#include <deque>
#include <memory>
#include <utility>

#include "recovery/gauge_names.h"
#include "recovery/loader/recoverer.h"
#include "recovery/store/final_images.h"
#include "recovery/store/storage_stage.h"
#include "recovery/transfer/backup_marker.h"
#include "recovery/transfer/state_server.h"

namespace annulus::recovery {
namespace {

using consensus::Delivery;
using consensus::MessageType;

/// Values that are copied out of the buffer before the engine has executed them: few, so that the
/// copies lie in the cache and touch little memory.
constexpr std::uint32_t kReplayedAhead = 256;

/// A fast link brings fewer during one turn of the storage stage. Further ones count as lost.
constexpr std::size_t kDeferredMessagesMax = 512;

/// A reader of the checkpoint delays images. A peer that wants them waits this long for progress.
constexpr Nanos kImagesForPeerTakeMax = 20 * kSecond;
constexpr std::uint32_t kImageRepeatsMax = 3;

const RecoveryMode& mode_named(const std::string& name) {
  for (const RecoveryMode& mode : kRecoveryModes) {
    if (mode.name == name) return mode;
  }
  check_failed("the recovery mode exists", __FILE__, __LINE__);
}

RecoveryOptions completed(RecoveryOptions options, bool has_disk) {
  options.transfer.asks_all_peers = has_disk;
  // These modes do not verify what a tail leads to, and another build may execute it differently.
  if (options.guard.is_strict && !options.guard.old_below &&
      mode_named(options.mode).uses_dependency_log) {
    options.mode = kRecoveryModes[0].name;
  }
  options.store.writes_dependencies = mode_named(options.mode).uses_dependency_log;
  return options;
}

class RecoveryRoles final : public consensus::ReplicaRecovery {
 public:
  RecoveryRoles(const Setting& setting, statemachine::StorageLink& link,
                std::optional<OpenedFile> file, const RecoveryOptions& options,
                std::unique_ptr<RestoredState> restored)
      : setting_(setting),
        link_(link),
        options_(completed(options, file.has_value())),
        checkpointer_(setting, link, std::move(file), options_.store),
        recoverer_(setting, link, checkpointer_, mode_named(options_.mode), options_.store,
                   options_.transfer, guard_, options.start_from, std::move(restored)),
        server_(checkpointer_, options_.transfer),
        buffer_(recoverer_.buffer()) {}

  bool has_room() override {
    return buffer_.is_bypassed() ? engine_has_room() : buffer_.has_room();
  }

  void take(Delivery&& delivery) override {
    if (!buffer_.is_bypassed()) return buffer_.keep(delivery);
    deliver(std::move(delivery));
  }

  bool on_message(const consensus::Received& in, Nanos now, consensus::Effects& effects) override {
    if (recoverer_.fallback()) return false;
    if (!is_for_store(in)) return false;
    if (deferred_.empty() && storage_.reclaim()) {
      handle(in, now, effects);
    } else if (deferred_.size() < kDeferredMessagesMax) {
      deferred_.push_back(in);
    }
    return true;
  }

  Nanos tick(Nanos now, consensus::Effects& effects, bool heard) override {
    if (!storage_.reclaim()) return now;
    if (recoverer_.fallback()) return hand_over(now);
    note_marker();
    for (; !deferred_.empty() && effects.room() >= 2 * consensus::Effects::kPerStepMax;
         deferred_.pop_front()) {
      handle(deferred_.front(), now, effects);
    }
    const bool was_in_memory = checkpointer_.is_in_memory();
    Nanos deadline = recoverer_.tick(now, effects, heard && deferred_.empty());
    if (guard_.is_active()) follow_guard(now);
    is_stuck_.store(guard_.is_stuck() || recoverer_.is_stuck_at_other_build(now),
                    std::memory_order_relaxed);
    checkpointer_.follow_load(recoverer_.allows_cuts(), recoverer_.needs_cut());
    if (was_in_memory && !checkpointer_.is_in_memory()) server_.forget();
    for (Delivery delivery; !buffer_.is_bypassed() && engine_has_room() &&
                            setting_.deliveries.size() < kReplayedAhead &&
                            buffer_.next(delivery);) {
      deliver(std::move(delivery));
    }
    if (!buffer_.is_bypassed() && recoverer_.is_whole() && !guard_.is_withholding()) deadline = now;
    deadline = std::min(deadline, server_.tick(now, effects));
    checkpointer_.prepare_store_turn(recoverer_.is_whole() && !setting_.learner.behind_log());
    if (!options_.has_storage_stage) checkpointer_.run_store(now);
    deadline = std::min(deadline, checkpointer_.tick(now, effects));
    count_recovered_bytes();
    if (can_cut()) store_merge();
    if (is_current()) position_ = setting_.learner.delivered_below() - 1;
    // The acceptors' logs may be gone, so the commands since the last root are nowhere on disk.
    if (setting_.learner.is_cut_off() && can_cut() && position_ > saved_when_cut_off_) {
      checkpointer_.want_root(saved_when_cut_off_ = position_);
    }
    if ((buffer_.is_bypassed() && can_cut()) || checkpointer_.cuts_while_loading()) {
      if (checkpointer_.cut_if_due(position_)) deadline = now;
    }
    deadline = std::min(deadline, follow_images(now));
    if (options_.has_storage_stage) storage_.offer(checkpointer_.is_store_turn_due(now));
    return deferred_.empty() ? deadline : now;
  }

  dataplane::Stage* storage_stage() override {
    return options_.has_storage_stage ? &storage_ : nullptr;
  }

  Standing standing() const override {
    const bool lacks = recoverer_.lacks_state() || is_importing() || checkpointer_.owes_root();
    return {.is_current = is_current(),
            .takes_queries = recoverer_.takes_commands() && !guard_.is_withholding(),
            .lacks_state = lacks,
            .is_recovering = lacks || !recoverer_.is_whole() || !is_current(),
            .merges = merges_};
  }

  const std::optional<std::string>& failure() const override { return recoverer_.failure(); }

  void close_file() override {
    if (checkpointer_.has_disk()) checkpointer_.store()->disk().close();
  }

  void add_counters(dataplane::Registry& registry, const std::string& node) override {
    registry.add(node, "state_source", server_.counters());
    registry.add(node, "state_receiver", recoverer_.counters());
    registry.add(node, "state_absent_ns", recoverer_.absent_ns());
    registry.add(node, "loader", recoverer_.loader().counters());
    if (!checkpointer_.has_disk()) return;
    registry.add({node, kOtherBuildGauge.stage, kOtherBuildGauge.name,
                  [this] { return std::uint64_t{is_stuck_.load(std::memory_order_relaxed)}; }});
    registry.add(node, "checkpoint", checkpointer_.counters().checkpoint);
    registry.add({node, kUpgradesStoredGauge.stage, kUpgradesStoredGauge.name,
                  [this] { return checkpointer_.upgrades_stored(); }});
    registry.add(node, "checkpoint_file", checkpointer_.counters().file);
    checkpointer_.store()->disk().disk().add_counters(registry, node);
  }

 private:
  /// A backup or a standby has no node id, and only reads the state.
  bool is_for_store(const consensus::Received& in) const {
    const bool reads = in.type == MessageType::kStateAsk || in.type == MessageType::kStatePull;
    if (in.type == MessageType::kHold || (reads && in.sender() == consensus::kNoNode)) return true;
    return setting_.configuration.learner_index(in.sender()) &&
           (reads || in.type == MessageType::kStateManifest || in.type == MessageType::kStateChunk);
  }
  void handle(const consensus::Received& in, Nanos now, consensus::Effects& effects) {
    if (in.type == MessageType::kHold) {
      return checkpointer_.on_hold(consensus::message<consensus::Hold>(in.frame));
    }
    // The members may have changed while the message was deferred.
    if (!is_for_store(in)) return;
    if (in.type == MessageType::kStatePull) return server_.on_pull(in, now, effects);
    if (in.sender() == consensus::kNoNode) {
      if (setting_.check.may_copy_state()) answer_ask(in, now, effects);
      return;
    }
    const auto sender = *setting_.configuration.learner_index(in.sender());
    if (in.type == MessageType::kStateAsk) {
      // A taker cannot say which class it finds damaged, and no other replica may have that one.
      const auto& learners = setting_.configuration.learners;
      if (learners[sender].partitions != learners[setting_.self].partitions)
        checkpointer_.scrub(now);
      // Otherwise the peer asks again.
      if (recoverer_.may_offer_root()) answer_ask(in, now, effects);
    } else if (in.type == MessageType::kStateManifest) {
      recoverer_.peer(sender).on_manifest(consensus::message<consensus::StateManifest>(in.frame),
                                          now);
    } else {
      recoverer_.peer(sender).on_chunk(in, now);
    }
  }
  /// The successor opens the same file, so all transfers have to end first.
  Nanos hand_over(Nanos now) {
    StoreDisk& disk = checkpointer_.store()->disk();
    disk.poll();
    if (disk.is_busy()) return now;
    // A root that the logs do not continue from can be neither verified nor followed.
    if (!recoverer_.may_offer_root() && !setting_.learner.behind_log()) return now + kMillisecond;
    if (!std::exchange(has_handed_over_, true)) options_.on_fallback(*recoverer_.fallback());
    return kNever;
  }
  void answer_ask(const consensus::Received& in, Nanos now, consensus::Effects& effects) {
    defers_for_images(in, now) ? server_.tell_to_wait(in, effects)
                               : server_.on_ask(in, can_promise_root(), now, effects);
  }
  bool is_importing() const {
    return link_.phase.load(std::memory_order_acquire) ==
           statemachine::StorageLink::Phase::kImporting;
  }
  /// Writing a fetched state to disk is a part of the recovery, and may hold the replica up.
  void count_recovered_bytes() {
    const std::uint64_t written = checkpointer_.counters().file[StoreCounter::kBytesWritten].get();
    if (checkpointer_.owes_root()) written_while_owing_ += written - written_;
    written_ = written;
    const auto& loaded = recoverer_.loader().counters();
    setting_.learner.catch_up().set_recovered_bytes(loaded[LoaderCounter::kBytesFromDisk].get() +
                                                    loaded[LoaderCounter::kBytesFromPeers].get() +
                                                    written_while_owing_);
  }
  /// A merge is reported once a root has it, because the givers are removed then.
  void store_merge() {
    const consensus::PartitionBoard& board = setting_.exchange.partitions();
    const consensus::MergeStanding merges = board.merges();
    if (merges.done != merges_.done && checkpointer_.has_disk()) {
      if (std::exchange(merges_to_store_, merges.done) != merges.done) {
        merged_by_ = board.held().since;
        checkpointer_.want_root(merged_by_);
      }
      if (checkpointer_.store()->held() < merged_by_ || checkpointer_.owes_root()) return;
    }
    merges_ = merges;
  }
  /// Returns true when a stop need not wait any longer. It does not wait for a recovery.
  bool write_final_images(Nanos now) {
    if (checkpointer_.has_disk() && !standing().is_recovering && setting_.check.may_copy_state()) {
      if (!final_images_) {
        final_images_.emplace(*checkpointer_.store(), link_.units, options_.store,
                              checkpointer_.counters(), position_);
      }
      if (!final_images_->poll(now)) return false;
    }
    final_images_.reset();
    return true;
  }
  /// Returns true if the peer has to wait for images that this replica is going to write.
  bool defers_for_images(const consensus::Received& in, Nanos now) {
    using consensus::StateAsk;
    const std::uint64_t from = consensus::message<StateAsk>(in.frame).from;
    if ((from & StateAsk::kWantsImages) == 0 || !checkpointer_.has_disk()) return false;
    const consensus::Instance least{from & ~StateAsk::kWantsImages};
    if (least <= imaged_through_ || standing().is_recovering) return false;
    if (least <= position_ && images_for_peer_until_ == 0) {
      images_for_peer_until_ = now + kImagesForPeerTakeMax;
    }
    return true;
  }
  Nanos follow_images(Nanos now) {
    std::atomic<bool>* const awaits = options_.awaits_final_images;
    const bool is_stopping = awaits != nullptr && awaits->load(std::memory_order_relaxed);
    if (!is_stopping && images_for_peer_until_ == 0) return kNever;
    if (!final_images_) {
      imaging_through_ = position_;
      are_images_outdated_ = false;
    }
    if (final_images_ && final_images_->take_progress()) {
      if (images_for_peer_until_ != 0) images_for_peer_until_ = now + kImagesForPeerTakeMax;
      if (is_stopping) options_.final_image_progress->fetch_add(1, std::memory_order_relaxed);
    }
    if (write_final_images(now) || (!is_stopping && now >= images_for_peer_until_)) {
      final_images_.reset();
      imaged_through_ = imaging_through_;
      images_for_peer_until_ = 0;
      // Without a peer, the next build could not get past a command that was executed meanwhile.
      const bool repeats = is_stopping && are_images_outdated_ &&
                           recoverer_.sources().peers().empty() &&
                           ++image_repeats_ <= kImageRepeatsMax;
      if (is_stopping && !repeats) awaits->store(false, std::memory_order_relaxed);
    }
    return now + kMillisecond;
  }
  void follow_guard(Nanos now) {
    const consensus::Instance decided_below = setting_.learner.decided_below();
    if (const auto end = setting_.check.order_end()) {
      guard_.on_order_end(*end);
    } else if (setting_.check.confirmed() && decided_below > consensus::kFirstInstance) {
      guard_.on_order_end(decided_below);  // The acceptors have no logs, so nothing is checked.
    }
    if (buffer_.is_holding()) guard_.drop_withheld();
    if (guard_.is_withholding() && setting_.deliveries.room() > 0) {
      RootSources& sources = recoverer_.sources();
      auto freed = guard_.poll(sources.is_root_promised(now), sources.peers().empty(), now);
      if (freed) deliver(std::move(*freed));
    }
  }
  bool is_current() const { return buffer_.is_bypassed() && !guard_.is_withholding(); }
  bool can_promise_root() const { return can_cut() && !guard_.is_withholding(); }
  bool can_cut() const { return recoverer_.is_whole() && !is_importing(); }
  /// A cut that is due goes first, since under load the ring has no room at the end of a turn.
  bool engine_has_room() {
    if (marker_) return false;
    if ((checkpointer_.has_due_cut() || checkpointer_.awaits_exact_cut()) && storage_.reclaim()) {
      if (can_cut() || checkpointer_.cuts_while_loading()) {
        checkpointer_.cut_if_due(position_);
      } else {
        checkpointer_.give_up_exact_cut();
      }
    }
    const bool keeps_up =
        storage_.learner_has_store() ? checkpointer_.keeps_up() : !checkpointer_.is_cut_overdue();
    return setting_.deliveries.room() > 0 && recoverer_.has_room() && keeps_up &&
           !guard_.is_withholding() && !checkpointer_.awaits_exact_cut();
  }
  void note_marker() {
    if (const auto marker = std::exchange(marker_, std::nullopt))
      server_.on_marker(*marker, position_);
  }
  void deliver(Delivery&& delivery) {
    // A salvage holds the order, and keeps only what has the hashes of a later root.
    if (guard_.is_active() && !buffer_.is_holding() &&
        !guard_.admits(delivery, setting_.learner.decided_below())) [[unlikely]] {
      return;
    }
    if (final_images_ && !options_.store.own_services.empty() && !delivery.value.noop())
        [[unlikely]] {
      are_images_outdated_ |= guard_.executes(delivery.bytes.bytes(), options_.store.own_services);
    }
    position_ = delivery.instance;
    checkpointer_.on_delivered(delivery.bytes.size());
    if (delivery.value.mask == kBackupMask && can_cut()) [[unlikely]] {
      marker_ = delivery.value.id;
      if (storage_.reclaim()) note_marker();
    }
    CHECK(setting_.deliveries.push(std::move(delivery)));
    if (!marker_ && storage_.learner_has_store() && can_cut()) checkpointer_.cut_if_due(position_);
  }

  const Setting setting_;
  statemachine::StorageLink& link_;
  const RecoveryOptions options_;
  Checkpointer checkpointer_;
  StorageStage storage_{checkpointer_};
  // These wait for the end of the storage stage's turn. No value follows the marker meanwhile.
  std::deque<consensus::Received> deferred_;
  std::optional<consensus::ValueId> marker_;  // of a backup
  ReplayGuard guard_{options_.guard};
  std::atomic<bool> is_stuck_{false};  // for the registry; it publishes nothing
  Recoverer recoverer_;
  StateServer server_;
  OrderBuffer& buffer_;
  std::optional<FinalImages> final_images_;
  consensus::Instance imaging_through_{};  // by final_images_
  consensus::Instance imaged_through_{};
  bool are_images_outdated_ = false;
  std::uint32_t image_repeats_ = 0;
  Nanos images_for_peer_until_ = 0;
  consensus::Instance position_{};  // All up to here is with the engine.
  consensus::Instance saved_when_cut_off_{};
  bool has_handed_over_ = false;
  std::uint64_t written_ = 0;  // bytes of the state file, as of the last turn
  std::uint64_t written_while_owing_ = 0;
  consensus::MergeStanding merges_;
  std::uint16_t merges_to_store_ = 0;
  consensus::Instance merged_by_{};  // A root from here on has so many merges.
};

}  // namespace

consensus::ReplicaRecovery::Maker recovery_roles(statemachine::StorageLink& link,
                                                 std::optional<OpenedFile> file,
                                                 const RecoveryOptions& options,
                                                 std::unique_ptr<RestoredState> restored) {
  auto shared = std::make_shared<std::pair<decltype(file), decltype(restored)>>(
      std::move(file), std::move(restored));
  return [&link, shared, options](const consensus::ReplicaRecovery::Setting& setting) {
    return std::make_unique<RecoveryRoles>(setting, link, std::move(shared->first), options,
                                           std::move(shared->second));
  };
}

std::string recovery_memory_plan(const RecoveryOptions& options) {
  const auto line = [](std::uint64_t bytes, const char* what) {
    return std::to_string(bytes) + " bytes: " + what + "\n";
  };
  return line(options.transfer.log_bytes, "values that wait for a root (touched only then)") +
         line(options.transfer.waiting_bytes,
              "commands that wait for their key classes, or a sixteenth of the state if that is "
              "more") +
         line(unwritten_bytes_max(options.store),
              "tails and images on their way to the disk, taken as they grow");
}

}  // namespace annulus::recovery
