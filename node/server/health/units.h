// Numbers with their units, as `annulus top` and the verdict write them.
#pragma once

#include <cmath>
#include <cstdio>
#include <string>

namespace annulus::tools {

inline std::string percent_text(double share) {
  return std::to_string(std::lround(100 * share)) + " %";
}

/// Has one decimal below 100, and none from there on.
inline std::string rounded_text(double value) {
  char text[32];
  std::snprintf(text, sizeof text, "%.*f", value < 99.95 ? 1 : 0, value);
  return text;
}

inline std::string duration_text(double nanos) {
  if (nanos < 999.5e3) return rounded_text(nanos / 1e3) + " us";
  if (nanos < 999.5e6) return rounded_text(nanos / 1e6) + " ms";
  return rounded_text(nanos / 1e9) + " s";
}

inline std::string count_text(double count) {
  if (count < 9'999.5) return std::to_string(std::lround(count));
  return count < 999.5e3 ? rounded_text(count / 1e3) + "k" : rounded_text(count / 1e6) + "M";
}

}  // namespace annulus::tools
