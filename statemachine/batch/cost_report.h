// What a replica tells a client about costly commands. A report is a reply stream of its own, and
// goes ahead of the answers to its commands.
#pragma once

#include <cstdint>

#include "dataplane/clock.h"
#include "dataplane/wire_int.h"

namespace annulus::statemachine {

/// Commands that take less time on average are not reported. A client's full windows of them are
/// executed in a few tens of milliseconds.
constexpr Nanos kCostlyCommand = 10 * kMicrosecond;
/// A report takes a frame, which is not worth it for a shorter call unless there is a backlog.
constexpr Nanos kReportedCallLeast = 100 * kMicrosecond;
/// A costly command that takes this long is *heavy*, and any other one is *light*.
constexpr Nanos kHeavyCommand = kMillisecond;
/// A replica with a longer backlog of costly commands counts as overloaded.
constexpr Nanos kOverloadBacklog = 5 * kMillisecond;

/// The ReplyEntry::command of a report.
constexpr std::uint16_t kCostReportEntry = 0xffff;

/// A u16le follows for each command, which is its index in the batch.
struct CostReport {
  u32le spent_us;    // on all of them, by all workers
  u32le backlog_us;  // the work for which the last of them has waited
};

}  // namespace annulus::statemachine
