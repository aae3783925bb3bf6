// The first violation that any checker of a simulated run has seen.
#pragma once

#include <string>

namespace annulus::sim {

/// The run stops once this is set.
class Failure {
 public:
  void set(const std::string& what) {
    if (what_.empty()) what_ = what;
  }
  bool failed() const { return !what_.empty(); }
  const std::string& what() const { return what_; }

 private:
  std::string what_;
};

}  // namespace annulus::sim
