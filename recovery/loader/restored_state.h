// The state with which a replica without a disk begins in a cluster that is restored from a backup.
// The replica loads it as it would load its own store, and then frees it.
#pragma once

#include "recovery/store/catalog.h"
#include "recovery/store/store_disk.h"

namespace annulus::recovery {

struct RestoredState {
  StoreDisk disk{make_memory_disk()};
  Catalog catalog{0};
};

}  // namespace annulus::recovery
