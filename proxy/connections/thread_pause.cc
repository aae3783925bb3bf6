#include "proxy/connections/thread_pause.h"

namespace annulus::proxy {

ThreadPause::ThreadPause(ConnectionTable& own, Nanos now) : own_(own) {
  if (threads().size() == 1) return;
  SharedState& shared = own.state().shared;
  ++shared.pauses_wanted;
  // Two threads that stayed in their turns while they wait for each other would deadlock.
  own.state().turn_gap.end_turn();
  shared.pause_mutex.lock();
  CHECK(own.state().turn_gap.begin_turn());
  for (ThreadState* thread : threads()) {
    if (thread != &own.state()) thread->turn_gap.open();
  }
  // A connection on its way between two threads must be listed too.
  for (ConnectionTable* table : tables()) table->admit_arrivals(now);
}

ThreadPause::~ThreadPause() {
  if (threads().size() == 1) return;
  for (ConnectionTable* table : tables()) {
    if (table == &own_) continue;
    if (table->has_work()) table->wake();
    table->state().turn_gap.close();
  }
  SharedState& shared = own_.state().shared;
  shared.pause_mutex.unlock();
  --shared.pauses_wanted;
}

}  // namespace annulus::proxy
