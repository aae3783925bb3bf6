/* What founding.pml and leases.pml share. search.h explains the functions. */
c_decl {
\#include "tests/spec/search.h"
}

/* One step: if the guard holds, the effect follows at once. */
#define STEP(name, who, guard, effect) \
  :: d_step { guard; c_code { note_step(name); }; printf(", server %d", who); effect; skip }

/* These set a variable from the search's settings, before the first step. */
#define BOUND(variable) c_code { now.variable = bound(#variable); }
#define RULE(variable, name) c_code { now.variable = !drops(name); }

#define BIT(n) (1 << (n))
#define HAS(set, n) (((set) >> (n) & 1) != 0)
/* Both models have three servers. */
#define IS_MAJORITY(set) (HAS(set, 0) + HAS(set, 1) + HAS(set, 2) >= 2)
