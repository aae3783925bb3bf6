#include "proxy/connections/thread_pause.h"

#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

ThreadPause::ThreadPause(ThreadState& own, Nanos now) : own_(own) {
  if (threads().size() == 1) return;
  ++own.shared.pauses_wanted;
  // Two threads that kept their own locks while they wait for each other's would deadlock.
  own.turn_mutex.unlock();
  own.shared.pause_mutex.lock();
  for (ThreadState* thread : threads()) thread->turn_mutex.lock();
  // A connection on its way between two threads must be listed too.
  for (ThreadState* thread : threads()) thread->connections->admit_arrivals(now);
}

ThreadPause::~ThreadPause() {
  if (threads().size() == 1) return;
  for (ThreadState* thread : threads()) {
    if (thread == &own_) continue;
    if (thread->connections->has_work()) thread->connections->wake();
    thread->turn_mutex.unlock();
  }
  own_.shared.pause_mutex.unlock();
  --own_.shared.pauses_wanted;
}

}  // namespace annulus::proxy
