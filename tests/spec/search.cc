#include "tests/spec/search.h"

#include <array>
#include <cstdio>
#include <cstdlib>
#include <cstring>

namespace {

/// The steps that the search has taken. Names are literals, so their addresses tell them apart.
class TakenSteps {
 public:
  void add(const char* name) {
    for (const char*& each : names_) {
      if (each == nullptr) std::printf("took the step: %s\n", each = name);
      if (each == name) return;
    }
    std::abort();
  }

 private:
  std::array<const char*, 64> names_{};
};

}  // namespace

const char* setting(const char* name) {
  const char* const text = std::getenv(name);
  return text != nullptr ? text : "";
}

int bound(const char* name) { return std::atoi(setting(name)); }

int drops(const char* rule) {
  static const char* const dropped = setting("without");
  return std::strcmp(rule, dropped) == 0;
}

int asserts(const char* guarantee) {
  static const char* const only = setting("breaks");
  return *only == '\0' || std::strcmp(guarantee, only) == 0;
}

int note_step(const char* name) {
  static const int is_replay = bound("replay");
  static TakenSteps taken;
  if (is_replay != 0) {
    std::printf("\nstep: %s", name);
  } else {
    taken.add(name);
  }
  return is_replay;
}
