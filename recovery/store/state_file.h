// Opens a replica's state file at its start. Of a root it reads only the catalog; the loader reads
// the rest. A checkpoint of an earlier release is loaded into the engine at once.
#pragma once

#include <memory>
#include <optional>

#include "recovery/store/store.h"
#include "statemachine/execution/engine.h"

namespace annulus::recovery {

/// The engine has not had a turn yet. Fails if the disk cannot be read, is another node's, or holds
/// a state that does not fit. Damage is reported, and the other head is tried.
Result<OpenedFile> open_state_file(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                                   const StoreOptions& options, statemachine::Engine& engine);

/// The root that the store's other head names, if it is intact. This waits for the disk.
std::optional<Catalog> read_previous_root(Store& store, const statemachine::UnitTable& units);

/// What a store needs to begin on an empty disk.
OpenedFile empty_file(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                      std::uint32_t units);

}  // namespace annulus::recovery
