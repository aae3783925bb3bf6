#include "proxy/connections/thread_pause.h"

namespace annulus::proxy {

ThreadPause::ThreadPause(ConnectionTable& own, Nanos now) : own_(own) {
  if (threads().size() == 1) return;
  SharedState& shared = own.state().shared;
  ++shared.pauses_wanted;
  // Two threads that kept their own locks while they wait for each other's would deadlock.
  own.state().turn_mutex.unlock();
  shared.pause_mutex.lock();
  for (ThreadState* thread : threads()) thread->turn_mutex.lock();
  // A connection on its way between two threads must be listed too.
  for (ConnectionTable* table : tables()) table->admit_arrivals(now);
}

ThreadPause::~ThreadPause() {
  if (threads().size() == 1) return;
  for (ConnectionTable* table : tables()) {
    if (table == &own_) continue;
    if (table->has_work()) table->wake();
    table->state().turn_mutex.unlock();
  }
  SharedState& shared = own_.state().shared;
  shared.pause_mutex.unlock();
  --shared.pauses_wanted;
}

}  // namespace annulus::proxy
