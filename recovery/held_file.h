// An open file and the path at which it belongs. It tells whether the path still leads to the file,
// and copies the file there if not. All calls may block; recovery/watched_disk.cc makes them.
#pragma once

#include <sys/types.h>

#include <algorithm>
#include <cstdint>
#include <string>

#include "dataplane/result.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::recovery {

class HeldFile {
 public:
  enum class Place : std::uint8_t {
    kAtPath,
    kDeleted,    // also if another file has taken its name
    kElsewhere,  // renamed, or on a file system that is not mounted there any more
    kTruncated,  // it has lost contents, so a copy would be of no use
  };

  static Result<HeldFile> open(const std::string& path);

  /// Absolute, so that it does not depend on the working directory.
  const std::string& path() const { return path_; }
  Place locate();
  /// The file has been shortened on purpose, to no less than this.
  void allow_length(std::uint64_t bytes) {
    longest_bytes_ = std::min(longest_bytes_, static_cast<off_t>(bytes));
  }
  /// Makes a durable copy at the path, and returns that. Another file at the path is kept as
  /// PATH.replaced, unless a process has locked it. Nobody may write to the file meanwhile.
  Result<HeldFile> copy_to_path() const;

 private:
  HeldFile(std::string path, dataplane::Descriptor file)
      : path_(std::move(path)), file_(std::move(file)) {}
  Status set_other_file_aside() const;

  std::string path_;
  dataplane::Descriptor file_;
  off_t longest_bytes_ = 0;
  bool truncated_ = false;
};

}  // namespace annulus::recovery
