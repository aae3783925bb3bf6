#include "statemachine/import/unlogged_limit.h"

#include <cstdio>
#include <cstdlib>

namespace annulus::statemachine {

void UnloggedLimit::check_refusals() const {
  if (!is_replicated || is_confirmed() || service->used_bytes() == 0 || service->refusals() == 0)
    return;
  std::fprintf(
      stderr,
      "error: the log of an earlier release has writes to service '%s' that do not fit "
      "into memory_mb = %llu. It does not record whether they were acknowledged, so this "
      "replica stops instead of dropping them. No data is lost: set memory_mb (--memory-mb "
      "of `dev`) to the value N that the earlier release ran with, add the line "
      "`[[services]] %u upgrade_memory_mb = N` to the file 'settings' in each replica's "
      "directory, and start it again\n",
      name, to_mebibytes(bytes()), unsigned{service_id});
  std::quick_exit(1);  // other threads are still running
}

void UnloggedLimit::check_against(std::uint64_t first_bytes) const {
  const std::uint64_t refusals = service->refusals();
  const bool wrote = service->used_bytes() != 0 || refusals != 0;
  // A replica that was upgraded itself may have another memory_mb by now, as long as all fits.
  if (wrote && upgrade_bytes == 0 && first_bytes != bytes()) {
    std::fprintf(stderr,
                 "error: the log begins with commands of an earlier release, which service '%s' "
                 "first replayed with memory_mb = %llu. This replica has %llu and could come to "
                 "other results. Start it with memory_mb = %llu, and change that once it has "
                 "written a checkpoint. Or add the line `[[services]] %u upgrade_memory_mb = N` to "
                 "the file 'settings' in its directory, with the value N that the earlier release "
                 "ran with\n",
                 name, to_mebibytes(first_bytes), to_mebibytes(bytes()), to_mebibytes(first_bytes),
                 unsigned{service_id});
    std::quick_exit(1);  // other threads are still running
  }
  if (refusals == 0) return;
  check_refusals();
  std::fprintf(stderr,
               "warning: service '%s' refused %llu writes for lack of memory while it replayed the "
               "log of an earlier release. That is correct if the release ran with memory_mb = "
               "%llu. If it ran with more, stop all nodes now, and set the former value both as "
               "memory_mb and as upgrade_memory_mb in the file 'settings' of each replica's "
               "directory\n",
               name, static_cast<unsigned long long>(refusals), to_mebibytes(bytes()));
}

}  // namespace annulus::statemachine
