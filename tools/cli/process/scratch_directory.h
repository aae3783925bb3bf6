// A directory for the files of one run, which is removed with all its contents at the end.
#pragma once

#include <cstdlib>
#include <filesystem>
#include <string>

namespace annulus::tools {

class ScratchDirectory {
 public:
  /// Creates it in `parent`, or, if that is empty, in $TMPDIR or /tmp. If that fails, path() is
  /// empty and errno has the reason.
  explicit ScratchDirectory(std::string parent = "", const std::string& purpose = "bench") {
    const char* const from_environment = std::getenv("TMPDIR");
    if (parent.empty()) parent = from_environment == nullptr ? "/tmp" : from_environment;
    path_ = parent + "/annulus-" + purpose + "-XXXXXX";
    if (mkdtemp(path_.data()) == nullptr) path_.clear();
  }
  ScratchDirectory(const ScratchDirectory&) = delete;
  ScratchDirectory& operator=(const ScratchDirectory&) = delete;
  ~ScratchDirectory() {
    std::error_code ignored;  // Nothing is lost if some of it stays.
    if (!path_.empty()) std::filesystem::remove_all(path_, ignored);
  }

  const std::string& path() const { return path_; }

 private:
  std::string path_;
};

}  // namespace annulus::tools
