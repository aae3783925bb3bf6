// Reports the latency histograms of all threads in the two forms that Redis has.
#pragma once

#include <string>

#include "proxy/connections/thread_pause.h"

namespace annulus::proxy {

/// Returns the value of a command's line in INFO latencystats, or nothing if it was not called.
std::string latency_percentiles(const ThreadPause& pause, const CommandInfo& command);
/// Answers LATENCY HISTOGRAM for these commands and their subcommands, or for all if there is none.
void write_latency_histograms(const ThreadPause& pause, redis::Arguments names, RespWriter& writer);

}  // namespace annulus::proxy
