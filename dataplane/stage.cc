#include "dataplane/stage.h"

#include "dataplane/counter_names.h"

COUNTER_NAMES(dataplane::StageCounter, "turns", "useful_turns", "items", "useful_cycles",
              "idle_cycles", "longest_turn_cycles", "long_turns", "long_turn_cycles");
