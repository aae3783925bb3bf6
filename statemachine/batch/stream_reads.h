// What the reads of ordered streams (ClientOptions::ordered_streams) say in their headers, and the
// statuses that only they get. See docs/internals/reads.md.
#pragma once

#include <cstdint>

#include "statemachine/batch.h"
#include "statemachine/batch/command_sequence.h"

namespace annulus::statemachine {

/// The replies to a positioned batch name the sequence of its value together with this bit.
constexpr std::uint64_t kPositionedBit = std::uint64_t{1} << 62U;
constexpr bool is_positioned_batch(std::uint64_t sequence) { return sequence >> 62U == 1; }

/// The `acked_distance` of a positioned read. Its position is where the next write of its session
/// would have its `sequence`.
constexpr std::uint16_t kAtPosition = 0xffff;
/// The client has given up the earlier writes of the session that are still missing.
constexpr std::uint16_t kAtOrBeforePosition = 0xfffe;

/// The read has touched something that expires between the ordered clock and its reader_time().
constexpr CommandStatus kClockBehind{99};

}  // namespace annulus::statemachine
