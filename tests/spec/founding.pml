/* Founding: how servers with empty disks come to vote under their initial ids (rule T5 of
 * docs/internals/protocol.md), and how two foundings are kept apart (T27). It follows
 * consensus/membership/founding.cc and consensus/wire/founding_filter.cc.
 *
 * Each of three servers has a first disk, and may start with a second, empty one instead. The first
 * disk may come back. A restore or a promotion founds a cluster in the same way, but does not wait
 * for all servers. The order is one step here, in which a majority decides (order.h).
 *
 * Every message stays on the network for ever, so it may be lost, late or repeated.
 */
#include "model.pml"

/* The bounds */
byte swaps;    /* how many servers may start with their second disks */
byte returns;  /* how many first disks may come back */
bool mixes;    /* A disk may come back in the middle of a founding; see MAY_RETURN. */
bool restored; /* The cluster comes from a backup, so a majority of its founders may begin. */

/* The rules, which are true unless the search drops one. */
bool needs_all_founders; /* A majority of empty servers is not enough. */
bool needs_equal_lists;  /* Having heard every token is not enough. */
bool needs_own_token;    /* A late founder must find its own token in the list. */
bool keeps_mark;         /* A restored server that has had data does not report an empty disk. */
bool checks_identity;    /* A node takes no frame of another founding. */

/* Each disk draws one token. A list names a token of each server, so it is a number of three bits,
 * each of which says whether the token is that of the second disk. */
#define LISTS 8
#define NAMES(list, a) (((list) >> (a) & 1) == mounted[a])

mtype = { EMPTY, FOUNDER, JOINER };
typedef Disk {
  mtype role = EMPTY; /* A joiner needs a change of members, and so has no further step here. */
  byte identity;      /* of the founding whose data it holds, or 0 */
  bool has_write      /* It holds that founding's acknowledged write. */
};
Disk disks[6];
bit mounted[3];
#define DISK(a) disks[2 * (a) + mounted[a]]

/* The network */
byte swapped;         /* the set of servers whose second disk has drawn a token */
byte lists_sent[3];   /* for each server, the set of lists that it has sent while it was empty */
byte lists_stored;    /* the set of lists with which founders have answered */
#define HAVE_SENT(list) (HAS(lists_sent[0], list) | HAS(lists_sent[1], list) << 1 | \
                         HAS(lists_sent[2], list) << 2)

/* What has been decided. Each founding acknowledges one write. */
byte foundings;
byte acknowledged;    /* a set of identities */
bool has_begun_again; /* All servers have sent a list that names a second disk. */
bool has_lost_all;    /* At some time after a decision, no mounted disk had any data. */
bool values_agree = true, no_value_is_lost = true;

/* An empty server answers with its own token, and with one that it has heard from each other. A
 * message need not arrive, so no run is left out if every such list is sent at once. */
#define IS_MARKED(a) (restored && keeps_mark && disks[2 * (a)].identity != 0)
#define HAS_HEARD(a, list) \
  (DISK(a).role == EMPTY && !IS_MARKED(a) && NAMES(list, a) && ((list) & ~swapped) == 0)
inline send_lists() {
  for (n : 0 .. 3 * LISTS - 1) {
    lists_sent[n % 3] = lists_sent[n % 3] | HAS_HEARD(n % 3, n / 3) << n / 3
  };
  for (n : 1 .. LISTS - 1) { has_begun_again = has_begun_again || HAVE_SENT(n) == 7 };
  n = 0
}

/* Founding::tick. The others must have sent exactly this server's list. */
#define AGREE(a, list) (HAVE_SENT(list) | BIT(a))
#define ENOUGH_AGREE(a, list) \
  (needs_all_founders && !restored -> AGREE(a, list) == 7 : IS_MAJORITY(AGREE(a, list)))
#define MAY_FOUND(a, list) (HAS_HEARD(a, list) && (ENOUGH_AGREE(a, list) || !needs_equal_lists))

/* Founding::on_answer. A founder has answered with its list. */
#define HEARS_FOUNDER(a, list) (DISK(a).role == EMPTY && HAS(lists_stored, list))
#define IS_LISTED(a, list) (NAMES(list, a) || !needs_own_token)

inline found(a, list) {
  DISK(a).role = FOUNDER;
  lists_stored = lists_stored | BIT(list)
}

/* FoundingFilter::examine. A node without data works with every founding. */
#define ARE_FOREIGN(a, b) (DISK(a).identity != 0 && DISK(b).identity != 0 && \
                           DISK(a).identity != DISK(b).identity)
#define WORK_TOGETHER(a, b) (DISK(a).role == FOUNDER && DISK(b).role == FOUNDER && \
                             !(checks_identity && ARE_FOREIGN(a, b)))

/* Server b takes the identity of a's data. It may be stopped before it gets the write. */
inline follow(b, a) {
  values_agree = !ARE_FOREIGN(a, b);
  assert(values_agree);
  DISK(b).identity = DISK(a).identity
}

/* A majority without data decides a new identity. That discards what another founding has
 * acknowledged, so it may happen only if no server had any of it left. */
inline create(a, b) {
  no_value_is_lost = acknowledged == 0 || has_lost_all;
  assert(no_value_is_lost);
  foundings++;
  DISK(a).identity = foundings;
  DISK(b).identity = foundings
}

/* A majority decides the write. If that was acknowledged before, its Phase 1 must find it, because
 * reads would miss it otherwise and another value would take its instance. */
inline write(a, b) {
  follow(b, a);
  no_value_is_lost = !HAS(acknowledged, DISK(a).identity) || DISK(a).has_write || DISK(b).has_write;
  assert(no_value_is_lost);
  acknowledged = acknowledged | BIT(DISK(a).identity);
  DISK(a).has_write = true;
  DISK(b).has_write = true
}

inline mount(a, disk) {
  mounted[a] = disk;
  has_lost_all = has_lost_all ||
                 (foundings > 0 && DISK(0).identity + DISK(1).identity + DISK(2).identity == 0);
  send_lists()
}

inline swap(a) {
  swaps--;
  swapped = swapped | BIT(a);
  mount(a, 1)
}

/* Both disks of a server can be founders if all servers have been without data. Only their
 * identities tell them apart, so a disk without one may be taken for the other, which has voted.
 * The product does not prevent that. Unless `mixes` is set, a disk comes back only if it has an
 * identity, and not while the disks of a second founding are still without theirs. */
#define IS_UNNAMED(b) (mounted[b] && DISK(b).role != JOINER && DISK(b).identity == 0)
#define IS_FOUNDING_AGAIN(a) \
  (has_begun_again && (IS_UNNAMED((a + 1) % 3) || IS_UNNAMED((a + 2) % 3)))
#define MAY_RETURN(a) (returns > 0 && mounted[a] && \
                       (mixes || (disks[2 * (a)].identity != 0 && !IS_FOUNDING_AGAIN(a))))

#define STEPS_OF_LIST(a, list) \
  STEP("found", a, MAY_FOUND(a, list), found(a, list)) \
  STEP("found late", a, HEARS_FOUNDER(a, list) && IS_LISTED(a, list), found(a, list)) \
  STEP("join", a, HEARS_FOUNDER(a, list) && !IS_LISTED(a, list), DISK(a).role = JOINER)
#define STEPS_OF_PAIR(a, b) \
  STEP("write", a, WORK_TOGETHER(a, b) && DISK(a).identity != 0, write(a, b)) \
  STEP("follow", b, WORK_TOGETHER(a, b) && DISK(a).identity != 0, follow(b, a)) \
  STEP("create", a, WORK_TOGETHER(a, b) && DISK(a).identity + DISK(b).identity == 0, create(a, b))

active proctype servers() {
  byte a, list, n;
  atomic {
    BOUND(swaps); BOUND(returns); BOUND(mixes); BOUND(restored);
    RULE(needs_all_founders, "T5-founders");
    RULE(needs_equal_lists, "T5-lists");
    RULE(needs_own_token, "T5-token");
    RULE(keeps_mark, "T5-mark");
    RULE(checks_identity, "T27");
    send_lists()
  };
  do
  :: atomic {
       select(a : 0 .. 2);
       if
       STEPS_OF_PAIR(a, (a + 1) % 3) STEPS_OF_PAIR(a, (a + 2) % 3)
       STEP("start with an empty disk", a, swaps > 0 && !HAS(swapped, a), swap(a))
       STEP("start with the first disk", a, MAY_RETURN(a), returns--; mount(a, 0))
       :: select(list : 0 .. LISTS - 1);
          if
          STEPS_OF_LIST(a, list)
          :: else
          fi
       fi;
       a = 0; list = 0
     }
  od
}
