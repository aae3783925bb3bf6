// Defines the names under which the registry reports an enum of counters.
#pragma once

#include <array>

#include "dataplane/counters.h"

/// Use it once for each enum, in a source file and outside any namespace. `Enum` is relative to the
/// namespace annulus. It does not compile unless there are as many names as counters.
#define COUNTER_NAMES(Enum, ...)                                                    \
  template <>                                                                       \
  const std::array<const char*, annulus::dataplane::Counters<annulus::Enum>::kSize> \
      annulus::dataplane::CounterNames<annulus::Enum>::names =                      \
          std::to_array<const char*>({__VA_ARGS__})
