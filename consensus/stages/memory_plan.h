// One line of a node's memory plan.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::consensus {

inline std::string memory_plan_line(const char* what, std::uint64_t count, std::uint64_t each) {
  return std::string("  ") + what + ": " + std::to_string(count) + " x " + std::to_string(each) +
         " B = " + std::to_string(count * each / 1024) + " KiB\n";
}

}  // namespace annulus::consensus
