// One statement of a verdict, as `cluster status`, `annulus top` and the status page show it.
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

  Level level = Level::kNote;
  std::string cause;  // a word for scripts, such as "disk"
  std::string text;
  std::string advice = {};
};

}  // namespace annulus::tools
