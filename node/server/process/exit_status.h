// How a server and the commands report a failure.
#pragma once

#include <cstdio>
#include <string>

#include "dataplane/result.h"

namespace annulus::tools {

inline void print_error(const std::string& message) {
  std::fprintf(stderr, "error: %s\n", message.c_str());
}

/// Prints the error, if there is one, and returns the exit status for the outcome.
inline int exit_status(const Status& outcome) {
  if (!outcome) print_error(outcome.error().message);
  return outcome ? 0 : 1;
}

}  // namespace annulus::tools
