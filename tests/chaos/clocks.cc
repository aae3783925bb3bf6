#include "tests/chaos/clocks.h"

#include <glob.h>

#include <cstdio>
#include <fstream>
#include <utility>

namespace annulus::chaos {

Clocks::Clocks(std::string directory) : directory_(std::move(directory)) {
  glob_t found{};
  if (glob("/usr/lib/*/faketime/libfaketimeMT.so.1", 0, nullptr, &found) == 0) {
    library_ = found.gl_pathv[0];
  }
  globfree(&found);
}

std::string Clocks::path_of(std::uint32_t server) const {
  return directory_ + "/clock" + std::to_string(server + 1);
}

std::vector<std::string> Clocks::command_prefix(std::uint32_t server) const {
  return {"env", "LD_PRELOAD=" + library_, "FAKETIME_TIMESTAMP_FILE=" + path_of(server),
          "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"};
}

/// The file is replaced at once, because the server may read it at any time.
Status Clocks::set(std::uint32_t server, std::int64_t offset_seconds) const {
  const std::string path = path_of(server);
  const std::string fresh = path + ".new";
  if (std::ofstream(fresh) << std::showpos << offset_seconds << std::endl &&
      std::rename(fresh.c_str(), path.c_str()) == 0) {
    return {};
  }
  return Error{path + ": cannot be written; set TMPDIR to a directory with free space"};
}

}  // namespace annulus::chaos
