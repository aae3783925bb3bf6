// What order.pml calls, in C. order_search.cc says which runs a search covers.
#pragma once

#ifdef __cplusplus
extern "C" {
#endif

#define ORDER_STATE_BYTES 304
/// Spin stores and restores these bytes as it moves through the states.
extern unsigned char order_state[ORDER_STATE_BYTES];

void order_begin(void);
/// Returns the next move after this one that is enabled, or 0. Moves are numbered from 1 on.
int order_move_after(int move);
void order_take(int move);

int order_values_agree(void);
int order_no_value_is_lost(void);
int order_read_is_linearizable(void);
int order_decisions_rank_highest(void);

#ifdef __cplusplus
}
#endif
