// Writes that a recovery could get wrong or treat specially: TTLs, WATCH with MULTI, RENAME, long
// values and B-tree commands. The recovery benchmark puts them into the tail before each kill.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "dataplane/result.h"

namespace annulus::bench {

class MixedWrites {
 public:
  /// Writes a new generation of its keys through the Redis port.
  Status write(std::uint16_t port);
  /// Fails unless every key is as the last write() left it.
  Status verify(std::uint16_t port) const;

 private:
  std::uint32_t generation_ = 0;
  std::map<std::vector<std::string>, std::string> expected_;  // a read, and its reply
};

}  // namespace annulus::bench
