// A place in the log of a continuous backup, as an operator names it.
#pragma once

#include <cstdint>
#include <string>

#include "consensus/types.h"
#include "dataplane/result.h"

namespace annulus::tools {

/// It comes after all that was decided by `time_us`, but before the command with the number
/// `command` of the batch in `instance`. The default is the end of the log.
struct Moment {
  /// Reads a time with its zone, such as "2030-01-01T12:00:00.250Z" or "2030-01-01 13:00:00+01:00".
  static Result<Moment> at_time(const std::string& text);
  /// Reads what position_text() writes.
  static Result<Moment> before_command(const std::string& text);

  /// Whether all of an instance comes before the moment.
  bool follows(consensus::Instance other, std::int64_t decided_us) const {
    return other < instance && decided_us <= time_us;
  }
  bool operator==(const Moment&) const = default;

  std::int64_t time_us = INT64_MAX;
  consensus::Instance instance{UINT64_MAX};
  std::uint32_t command = 0;
};

/// Names a command as in "1234.0", which is the first one of instance 1234.
std::string position_text(consensus::Instance instance, std::uint32_t command);

}  // namespace annulus::tools
