/* The search of the order. Its state and its steps are in order.h, copies.h and reads.h, which the
 * simulator can include as well. order_search.cc numbers every step with every choice of arguments,
 * and calls that a move. In each state, Spin takes each move that is enabled, and asserts the
 * guarantees of guarantees.h.
 */
c_decl {
\#include "tests/spec/search.h"
\#include "tests/spec/order_search.h"
}
c_track "order_state" "ORDER_STATE_BYTES"

#define GUARANTEE(name) c_code { now.name = !asserts(#name) || order_##name(); }; assert(name)

bool values_agree = true, no_value_is_lost = true, read_is_linearizable = true;
bool decisions_rank_highest = true;
short move; /* It is 0 if no move is left. */

active proctype cluster() {
  c_code { order_begin(); };
end:
  do
  :: atomic {
       c_code { now.move = order_move_after(0); };
       do
       :: d_step {
            move != 0;
            c_code { order_take(now.move); };
            move = 0;
            GUARANTEE(values_agree);
            GUARANTEE(no_value_is_lost);
            GUARANTEE(read_is_linearizable);
            GUARANTEE(decisions_rank_highest)
          };
          break
       :: d_step { move != 0; c_code { now.move = order_move_after(now.move); } }
       :: move == 0 -> break
       od;
       skip
     }
  od
}
