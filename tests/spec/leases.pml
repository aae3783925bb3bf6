/* Leased reads: rule T29 of docs/internals/protocol.md, as consensus/coordinator/lease_holder.cc,
 * consensus/acceptor/lease_grant.cc and consensus/learner/lease_check.cc implement it.
 *
 * Server 0 coordinates, and its index covers all that it has decided (order.h). A read under its
 * lease is therefore stale only if somebody else has acknowledged a write before the read arrived.
 * That takes a higher ballot which a majority has promised, or new members. Leases change no vote,
 * so agreement and acknowledged writes do not depend on them.
 *
 * Every message stays on the network for ever, so it may be lost, late or repeated.
 */
#include "model.pml"

#define HOLDER 0

/* Time passes in ticks, and a timer counts down on its own server's clock. Each clock is as slow or
 * as fast as the manual allows: 8 or 10 ms in a tick of 9 ms, which is 11 % either way. */
#define SLOW 8
#define FAST 10
#define RUN_DOWN(timer, server) timer = (timer > rate[server] -> timer - rate[server] : 0)
byte rate[3];

/* The bounds. check.py takes the first two from consensus/wire/lease_messages.h. */
byte lease_ms, usable_ms;
byte requests, restarts;
bool any_rates; /* Otherwise the holder's clock is slow and the others are fast, which is worst. */

/* The parts of T29, which are true unless the search drops one. */
bool leaves_margin;       /* The holder relies on a grant for less time than it binds. */
bool counts_from_request; /* It counts from its request, not from the answer. */
bool clock_never_stops;   /* Its clock runs through pauses. */
bool reads_clock_last;    /* A read looks at the clock after it has arrived. */
bool defers_promises;     /* An acceptor promises no higher ballot while a grant binds it. */
bool start_binds;         /* A start binds it like a grant. */
bool withdraws_first;     /* The readers lose the lease before the acceptors are released. */
bool release_is_final;    /* A late grant does not bring a released lease back. */
bool releases_for_change; /* The holder releases the lease before it proposes other members. */

/* The acceptors */
byte bound_for[3];       /* how long the latest grant still binds it */
byte start_bound_for[3]; /* No release shortens this, because it does not know the holder. */
byte heard_release;      /* This and the next are sets of acceptors. */
byte promised_higher;

/* The holder */
#define REQUESTS_MAX 3
byte asked;                   /* the number of its requests */
byte left[REQUESTS_MAX];      /* how long a grant of each request is still usable */
byte granted[REQUESTS_MAX];   /* the acceptors that have granted each request */
byte relies_for[3];           /* how long it still relies on each acceptor */
bool has_released, has_withdrawn;
#define HAS_LEASE (!has_withdrawn && \
                   (relies_for[0] > 0) + (relies_for[1] > 0) + (relies_for[2] > 0) >= 2)

/* The clients */
bool is_overtaken;    /* A write was acknowledged that the holder's index does not cover. */
bool saw_lease_early; /* The replica found a lease before the read arrived. */
bool read_is_linearizable = true;

inline tick(holder_clock_runs) {
  for (n : 0 .. 2) {
    if
    :: n != HOLDER || holder_clock_runs ->
         RUN_DOWN(bound_for[n], n); RUN_DOWN(start_bound_for[n], n)
    :: else
    fi;
    if
    :: holder_clock_runs -> RUN_DOWN(relies_for[n], HOLDER); RUN_DOWN(left[n], HOLDER)
    :: else
    fi
  };
  n = 0
}

inline ask() {
  left[asked] = (leaves_margin -> usable_ms : lease_ms);
  asked++
}

/* A deferred candidate also stops renewals, but that only shortens its wait. */
#define MAY_GRANT(a, r) (r < asked && !HAS(promised_higher | heard_release, a))
inline grant(a, r) {
  bound_for[a] = lease_ms;
  granted[r] = granted[r] | BIT(a)
}

#define MAY_COUNT(a, r) (HAS(granted[r], a) && !(has_released && release_is_final))
inline count(a, r) {
  n = (counts_from_request -> left[r] : usable_ms);
  relies_for[a] = (n > relies_for[a] -> n : relies_for[a]);
  has_withdrawn = false;
  n = 0
}

/* The holder hands over, resigns, hears of a higher ballot, or is about to change the members. */
inline release() {
  has_released = true;
  has_withdrawn = withdraws_first
}

inline hear_release(a) {
  heard_release = heard_release | BIT(a);
  bound_for[a] = 0
}

/* The holder's own acceptor makes it release the lease first (Leadership::yield_to). */
#define IS_BOUND(a) (defers_promises && (bound_for[a] > 0 || start_bound_for[a] > 0))
#define MAY_PROMISE(a) (!IS_BOUND(a) && (a != HOLDER || has_released))

/* Grants are not stored. The holder needs no such step, because its readers end with it. */
inline restart(a) {
  restarts--;
  bound_for[a] = 0;
  start_bound_for[a] = (start_binds -> lease_ms : 0);
  heard_release = heard_release & ~BIT(a)
}

/* A read may look at the lease later than it arrives, but an earlier arrival only asks for less. */
inline read() {
  read_is_linearizable = !is_overtaken;
  assert(read_is_linearizable)
}

#define STEPS_OF_REQUEST(a, r) \
  STEP("grant", a, MAY_GRANT(a, r), grant(a, r)) \
  STEP("count a grant", a, MAY_COUNT(a, r), count(a, r))
#define STEPS_OF_ACCEPTOR(a) \
  STEPS_OF_REQUEST(a, 0) STEPS_OF_REQUEST(a, 1) STEPS_OF_REQUEST(a, 2) \
  STEP("hear the release", a, has_released, hear_release(a)) \
  STEP("promise a higher ballot", a, MAY_PROMISE(a), promised_higher = promised_higher | BIT(a)) \
  STEP("restart", a, restarts > 0 && a != HOLDER, restart(a))

active proctype servers() {
  byte n;
  atomic {
    BOUND(lease_ms); BOUND(usable_ms); BOUND(requests); BOUND(restarts); BOUND(any_rates);
    RULE(leaves_margin, "T29-margin");
    RULE(counts_from_request, "T29-request");
    RULE(clock_never_stops, "T29-pause");
    RULE(reads_clock_last, "T29-arrival");
    RULE(defers_promises, "T29-grant");
    RULE(start_binds, "T29-start");
    RULE(withdraws_first, "T29-withdraw");
    RULE(release_is_final, "T29-final");
    RULE(releases_for_change, "T29-change");
    assert(requests <= REQUESTS_MAX);
    for (n : 0 .. 2) {
      if
      :: any_rates || n == HOLDER -> rate[n] = SLOW
      :: any_rates || n != HOLDER -> rate[n] = FAST
      fi
    };
    n = 0
  };
  do
  STEP("read", HOLDER, HAS_LEASE || saw_lease_early, read())
  STEP("write at the higher ballot", 1, IS_MAJORITY(promised_higher), is_overtaken = true)
  STEP("write among new members", 1, has_released || !releases_for_change, is_overtaken = true)
  STEP("ask", HOLDER, asked < requests && !has_released, ask())
  STEPS_OF_ACCEPTOR(0) STEPS_OF_ACCEPTOR(1) STEPS_OF_ACCEPTOR(2)
  STEP("release", HOLDER, !has_released, release())
  STEP("tick", HOLDER, true, tick(true))
  STEP("tick while the clock stands", HOLDER, !clock_never_stops, tick(false))
  STEP("look before the read", HOLDER, !reads_clock_last && HAS_LEASE, saw_lease_early = true)
  od
}
