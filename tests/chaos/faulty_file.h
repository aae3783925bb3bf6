// Mounts a FUSE file system over one file, so that its syncs can be delayed and its reads and
// writes refused. Only other processes may use the file while it is mounted. The Python tests
// control it through faulty_file_main.cc.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <mutex>
#include <random>
#include <set>
#include <string>
#include <thread>
#include <utility>

#include "dataplane/clock.h"
#include "dataplane/udp/udp_socket.h"

struct fuse;

namespace annulus::chaos {

/// Makes later mounts end with this process and its children, however those end. It must be called
/// before any thread starts, and its error names what is missing.
Status use_private_mounts();

class FaultyFile {
 public:
  static Result<std::unique_ptr<FaultyFile>> mount(const std::string& path);
  /// Calls that are under way fail, and so do all later ones of processes that have the file open.
  ~FaultyFile();

  /// It also applies to the syncs that are waiting.
  void set_sync_delay(Nanos delay) { sync_delay_ = delay; }
  void set_full() { is_full_ = true; }
  /// Makes some reads, writes and syncs fail with EAGAIN or EINTR.
  void set_flaky() { is_flaky_ = true; }
  /// How many of those six combinations have occurred.
  std::size_t transient_error_kinds();
  /// Ends all faults, and returns the number of calls that they have delayed or refused.
  std::uint64_t heal();

 private:
  enum class Call : std::uint8_t { kRead, kWrite, kSync };
  struct Operations;

  FaultyFile() = default;
  /// These return 0 or a negative errno value.
  int transient_error(Call call);
  std::size_t accepted_bytes(std::size_t bytes);
  int space_error();

  std::string path_;  // empty until it is mounted
  dataplane::Descriptor file_;
  fuse* fuse_ = nullptr;
  std::thread thread_;
  // The owner and the threads of libfuse share these, and none of them publishes other data.
  std::atomic<Nanos> sync_delay_ = 0;
  std::atomic<bool> is_full_ = false;
  std::atomic<bool> is_flaky_ = false;
  std::atomic<std::uint64_t> disturbed_calls_ = 0;
  std::mutex mutex_;  // guards the members below
  std::mt19937 random_{1};
  std::set<std::pair<Call, int>> transient_errors_;
};

}  // namespace annulus::chaos
