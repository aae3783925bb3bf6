// Sets the calendar clocks of the servers, which run with libfaketime. Their monotonic clocks stay
// right, as they do when an operator or NTP steps the time.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/result.h"

namespace annulus::chaos {

class Clocks {
 public:
  /// A running server sees a new offset after this time at the latest.
  static constexpr Nanos kStepDelay = 2 * kSecond;

  explicit Clocks(std::string directory);

  bool has_library() const { return !library_.empty(); }
  /// Returns the words that start a program with the server's clock, which must have been set.
  std::vector<std::string> command_prefix(std::uint32_t server) const;
  /// A positive offset is ahead.
  Status set(std::uint32_t server, std::int64_t offset_seconds) const;

 private:
  std::string path_of(std::uint32_t server) const;

  const std::string directory_;
  std::string library_;
};

}  // namespace annulus::chaos
