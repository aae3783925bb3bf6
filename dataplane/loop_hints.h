// What a core's loop tells the readers of its stages, so that they can spare system calls. Only
// CoreLoop sets the hints. On any other thread they keep their defaults, which are always safe.
#pragma once

namespace annulus::dataplane {

struct LoopHints {
  /// The wait_descriptor() of the stage that is being polled had nothing a moment ago. A reader
  /// that has left input behind must still go on.
  bool is_input_quiet = false;
  /// Another turn follows before the thread waits for any descriptor.
  bool stays_awake = false;
};

inline constinit thread_local LoopHints loop_hints;

}  // namespace annulus::dataplane
