// An atomic group whose first part is a condition: unless that is answered kOk, nothing else of the
// group is executed, and the group is answered kRefused, without replies. If the condition is
// answered kFailed, so is the group.
#pragma once

#include "statemachine/batch.h"

namespace annulus::statemachine {

inline bool conditional(const AtomicHead& head) { return head.zero[0] == 1; }
inline void make_conditional(AtomicHead& head) { head.zero[0] = 1; }

/// A conditional group with this mark may span partitions. The replicas of each partition then
/// check the condition for their own keys, and its sender must make sure that they all agree.
inline bool has_local_conditions(const AtomicHead& head) { return head.zero[2] == 1; }
inline void make_conditions_local(AtomicHead& head) { head.zero[2] = 1; }

/// A group with this mark is answered kNoSpace, and nothing of it is executed, unless there is
/// memory for all of it. Without the mark, as in the logs of earlier releases, each part is refused
/// or executed by itself.
///
/// From level 3 on, such a group that writes is also answered kTooLarge, and leaves no
/// change, if one of its parts is or if their replies do not fit into one. That needs an inverse
/// for each earlier write, from a service that is stored by class. From level 7 on, the same
/// holds if it exceeds its budget (batch/over_budget.h).
///
/// From level 8 on, it is also undone and answered kNoSpace if a part turns out to lack memory. It
/// passes a write without an inverse only if all later parts are sure to fit, and then executes all
/// of its writes. Otherwise it is undone and answered kTooLarge, with a text that says why.
inline bool all_or_nothing(const AtomicHead& head) { return head.zero[1] == 1; }
inline void make_all_or_nothing(AtomicHead& head) { head.zero[1] = 1; }

}  // namespace annulus::statemachine
