// Gives an administrative command the whole proxy. While a ThreadPause exists, every other thread
// is between two turns or waits for a pause of its own, so its ThreadState and its connections may
// be read and changed. Ordinary commands pay only for their own thread's uncontended lock.
#pragma once

#include <span>

#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

class ThreadPause {
 public:
  /// The caller is within a turn of the thread that has `own`. It waits until the others have ended
  /// their turns, and another thread's pause may come first.
  ThreadPause(ConnectionTable& own, Nanos now);
  ThreadPause(const ThreadPause&) = delete;
  ThreadPause& operator=(const ThreadPause&) = delete;
  ~ThreadPause();

  std::span<ThreadState* const> threads() const { return own_.state().shared.threads; }
  std::span<ConnectionTable* const> tables() const { return own_.tables(); }

 private:
  ConnectionTable& own_;
};

}  // namespace annulus::proxy
