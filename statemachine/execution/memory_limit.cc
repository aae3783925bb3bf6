#include "statemachine/execution/memory_limit.h"

#include <cstdio>
#include <cstdlib>

namespace annulus::statemachine {

void exit_for_lack_of_memory(const char* service, std::uint64_t reserved_bytes,
                             std::uint64_t needed_bytes) {
  std::fprintf(stderr,
               "error: the data of service '%s' does not fit into this replica's memory_mb = %llu, "
               "so the replica stops instead of dropping writes. No data is lost: set memory_mb "
               "(--memory-mb of `dev`) to at least %llu and start it again. After an upgrade, use "
               "the value that the earlier release ran with, or writes in its log may be lost\n",
               service, to_mebibytes(reserved_bytes), to_mebibytes(needed_bytes));
  std::quick_exit(1);  // other threads are still running
}

}  // namespace annulus::statemachine
