#include "perf/bench/harness/process_usage.h"

#include <cstdlib>
#include <ctime>
#include <filesystem>
#include <fstream>

namespace annulus::bench {
namespace {

std::string copy_counter_path() {
  std::error_code ignored;  // The library is then reported as missing.
  return std::filesystem::read_symlink("/proc/self/exe", ignored).parent_path() /
         "perf/bench/libcopy_counter.so";
}

}  // namespace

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

Status CopyCounting::expect_library() {
  if (std::filesystem::exists(copy_counter_path())) return {};
  return Error{copy_counter_path() + " is missing; run the benchmark from a build directory"};
}

CopyCounting::CopyCounting(std::string directory) : directory_(std::move(directory)) {
  if (const char* before = std::getenv("LD_PRELOAD")) preloaded_before_ = before;
  setenv("LD_PRELOAD", (copy_counter_path() + " " + preloaded_before_).c_str(), 1);
  setenv("ANNULUS_COPIES", directory_.c_str(), 1);
}

CopyCounting::~CopyCounting() {
  setenv("LD_PRELOAD", preloaded_before_.c_str(), 1);
  unsetenv("ANNULUS_COPIES");
}

annulus::Result<std::uint64_t> CopyCounting::bytes_copied_by(pid_t process) const {
  const std::string path = directory_ + "/" + std::to_string(process);
  std::uint64_t bytes = 0;
  if (std::ifstream(path).read(reinterpret_cast<char*>(&bytes), sizeof bytes)) return bytes;
  return Error{path + ": the server does not count its copies; the path " + copy_counter_path() +
               " must have no space or colon"};
}

}  // namespace annulus::bench
