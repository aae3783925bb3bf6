#include "perf/bench/harness/process_usage.h"

#include <ctime>
#include <fstream>
#include <string>

namespace annulus::bench {

Nanos cpu_time_of(pid_t process) {
  clockid_t clock{};
  timespec used{};
  if (clock_getcpuclockid(process, &clock) != 0 || clock_gettime(clock, &used) != 0) return 0;
  return used.tv_sec * kSecond + used.tv_nsec;
}

annulus::Result<std::uint64_t> bytes_written_by(pid_t process) {
  const std::string path = "/proc/" + std::to_string(process) + "/io";
  std::ifstream file(path);
  std::string name;
  for (std::uint64_t bytes = 0; file >> name >> bytes;) {
    if (name == "write_bytes:") return bytes;
  }
  return Error{path + ": cannot be read; the server has ended, or the kernel lacks I/O accounting"};
}

}  // namespace annulus::bench
