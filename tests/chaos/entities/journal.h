// The entity service of a chaos run. Its commands are words with spaces between them:
//   append VALUE NAME...   Appends to each entity, and returns their lengths in bytes.
//   read - NAME...         Returns the content of each entity. A space follows each result.
//   set ID,DELAY_MS NAME   Sets a timer, and returns now(). Setting and firing emit a TimerEvent.
//   now - NAME             Returns now().
//   order EVENT NAME       Emits the event, and keeps hardly any that no consumer needs.
#pragma once

#include <vector>

#include "node/services.h"

namespace annulus::chaos {

/// Returns the services of annulus-bench. Only the processes of a chaos run have the journal,
/// because the ticks of its clock would disturb benchmarks.
std::vector<tools::ServiceMaker> program_services();
/// Gives the journal to this process and to those that it starts. No other thread may run yet.
void offer_journal();

}  // namespace annulus::chaos
