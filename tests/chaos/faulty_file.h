// Mounts a FUSE file system over one file, so that its syncs can be delayed and its writes refused.
// Only other processes may use the file while it is mounted.
#pragma once

#include <atomic>
#include <memory>
#include <string>
#include <thread>

#include "dataplane/clock.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::chaos {

/// Makes later mounts end with this process and its children, however those end. It must be called
/// before any thread starts, and its error names what is missing.
Status use_private_mounts();

class FaultyFile {
 public:
  static Result<std::unique_ptr<FaultyFile>> mount(const std::string& path);
  ~FaultyFile();

  void set_sync_delay(Nanos delay) { sync_delay_ = delay; }
  void set_full() { is_full_ = true; }
  /// Ends both faults, and returns the number of calls that they have delayed or refused.
  std::uint64_t heal();

 private:
  FaultyFile() = default;
  void serve();
  /// Returns 0 or an errno value.
  int execute(std::uint32_t opcode, const char* body, std::string& result);
  void reply(std::uint64_t request, int error, const std::string& result) const;

  std::string path_;  // empty until it is mounted
  dataplane::Descriptor file_;
  dataplane::Descriptor device_;
  std::thread thread_;
  // The owner and serve() share these, and none of them publishes other data.
  std::atomic<Nanos> sync_delay_ = 0;
  std::atomic<bool> is_full_ = false;
  std::atomic<std::uint64_t> disturbed_calls_ = 0;
};

}  // namespace annulus::chaos
