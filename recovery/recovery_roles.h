// Puts a replica's store, loader and state transfer together for its network stage.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "consensus/learner/replica_recovery.h"
#include "recovery/loader/replay_guard.h"
#include "recovery/loader/restored_state.h"
#include "recovery/loader/start_from.h"
#include "recovery/store/store.h"
#include "recovery/transfer/transfer_options.h"

namespace annulus::recovery {

struct RecoveryOptions {
  std::string mode = "ranges";  // the name of one of the kRecoveryModes
  StoreOptions store = {};
  TransferOptions transfer = {};
  /// Otherwise the learner writes the checkpoints during its own turns.
  bool has_storage_stage = false;
  ReplayGuard::Options guard = {};
  StartFrom start_from = StartFrom::kBestRoot;
  /// A replica with a disk calls this at most once, in a turn of its learner. Its host then has to
  /// replace it by a new one, with new services and this value as `start_from`.
  std::function<void(StartFrom)> on_fallback = {};
  /// The host sets it before a clean stop, and the learner clears it when FinalImages is done. It
  /// publishes no data.
  std::atomic<bool>* awaits_final_images = nullptr;
  /// The learner raises it meanwhile, whenever it has written more. It publishes no data.
  std::atomic<std::uint64_t>* final_image_progress = nullptr;
};

/// Without a file the replica has no disk, and may begin with a `restored` state. The link outlives
/// what the result makes, which it does only once.
consensus::ReplicaRecovery::Maker recovery_roles(statemachine::StorageLink& link,
                                                 std::optional<OpenedFile> file,
                                                 const RecoveryOptions& options,
                                                 std::unique_ptr<RestoredState> restored = nullptr);

/// The bytes of its buffers, a line for each.
std::string recovery_memory_plan(const RecoveryOptions& options);

}  // namespace annulus::recovery
