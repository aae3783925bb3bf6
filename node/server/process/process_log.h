// The log of a long-running command (`node`, `proxy`, `dev`, `hub`). Whatever the process writes to
// stdout or stderr gets a timestamp, and an output that is closed, full or not being read neither
// ends nor stalls the process. Programs that embed Annulus keep their own streams.
#pragma once

#include <cstdint>

namespace annulus::tools {

/// Redirects stdout and stderr through LogChannels. Call it once, before starting other threads.
/// It ends the process with an error message if the channels get no threads.
/// From then on SIGPIPE is ignored, and exit() and quick_exit() flush the log; _Exit() does not.
void start_process_log();

/// Waits until all that was logged has been written. Gives up after two seconds without progress,
/// and after five in all. May be called in a signal handler, and before start_process_log().
void flush_process_log();

/// How many lines could not be written since the start. Any thread.
std::uint64_t log_lines_dropped();

}  // namespace annulus::tools
