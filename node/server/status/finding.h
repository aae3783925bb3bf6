// One statement of the verdict that `annulus top` and the status page show.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::tools {

struct Finding {
  enum class Level : std::uint8_t {
    kOutage,  // Commands are not executed.
    kProblem,
    kLimit,  // Nothing is broken, but more load would not raise the throughput.
    kNote,
  };

  Level level;
  std::string cause;  // a word for scripts, such as "disk"
  std::string text;
  std::string advice = {};
};

/// The names of Finding::Level in JSON, with the worst first.
constexpr const char* kFindingLevels[] = {"outage", "problem", "limit", "note"};

}  // namespace annulus::tools
