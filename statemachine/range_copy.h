// The bytes of a copy of a range (consensus/range_exchange.h): the segments of its key classes, in
// the order of these, each as it lies, filled up to a multiple of eight.
#pragma once

#include <span>

#include "consensus/range_exchange.h"
#include "statemachine/storage/state_image.h"

namespace annulus::statemachine {

/// Makes the copy that is asked for, of a state that is as of `position`, while nothing is
/// executed. It is not `made` if the service has no ranges.
void copy_range(const StateParts& parts, consensus::Instance position, consensus::RangeCopy& copy);

/// Of its bytes, and of what and when they are.
std::uint64_t hash_of(const consensus::RangeCopy& copy);

/// Takes the first segment off what is `left` of a copy's bytes. Empty: there is no whole one.
std::span<const std::byte> take_segment(std::span<const std::byte>& left);

}  // namespace annulus::statemachine
