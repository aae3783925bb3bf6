// A place in the log of a continuous backup, as an operator names it.
#pragma once

#include <cstdint>
#include <string>

#include "consensus/types.h"
#include "dataplane/result.h"

namespace annulus::tools {

/// Reads a time that has one meaning, as `date`, logs and dashboards write it, into microseconds
/// since 1970. It needs a date and a zone, unless it is a Unix time.
Result<std::int64_t> parse_time_us(const std::string& text);

/// It comes before the command with the number `command` of the batch in `instance`. The default is
/// the end of the log.
struct Moment {
  /// Reads what position_text() writes.
  static Result<Moment> before_command(const std::string& text);

  bool operator==(const Moment&) const = default;

  consensus::Instance instance{UINT64_MAX};
  std::uint32_t command = 0;
};

/// Names a command as in "1234.0", which is the first one of instance 1234.
std::string position_text(consensus::Instance instance, std::uint32_t command);
/// Names the moment after an instance by its time and its position.
std::string restorable_text(consensus::Instance last, std::int64_t time_us);

}  // namespace annulus::tools
