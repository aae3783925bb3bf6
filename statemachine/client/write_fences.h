// Settles the writes that have timed out. Such a write may still be on its way into the log, and a
// read that overtook it would report that it was not executed. A fence is an ordered keep-alive
// that raises the session's floor above the write. Once the fence is answered, the write either has
// been executed or never will be. Reads wait for that through ClientContext::writes_fenced.
#pragma once

#include <cstdint>
#include <map>

#include "statemachine/client/client_sessions.h"

namespace annulus::statemachine {

class WriteFences {
 public:
  WriteFences(ClientContext& context, ClientSessions& sessions)
      : context_(context), sessions_(sessions) {}

  /// Counts the write in ClientContext::writes_given_up.
  void on_given_up(const PendingCommand& write);
  void on_fence_ended(const PendingCommand& fence, CommandStatus status);
  /// Sends the fences that are due, and updates ClientContext::writes_fenced.
  void poll(BatchSender& sender, Nanos now) {
    if (has_work_) send_and_count(sender, now);
  }

 private:
  /// It outlives the session's handle.
  struct Unsettled {
    std::uint32_t session = 0;  // the index of the handle
    std::uint64_t session_id = 0;
    std::uint64_t sequence_last = 0;  // the highest that was given up
    std::uint64_t number_first = 0;   // in ClientContext::writes_given_up
    // These describe the fence in flight, if the floor is not 0.
    std::uint64_t sent_floor = 0;
    std::uint64_t sent_number_last = 0;
  };

  void send_and_count(BatchSender& sender, Nanos now);
  bool send(std::uint64_t opener_sequence, Unsettled& writes, BatchSender& sender, Nanos now);

  ClientContext& context_;
  ClientSessions& sessions_;
  std::map<std::uint64_t, Unsettled> unsettled_;  // by ClientSession::opener_sequence
  bool has_work_ = false;
};

}  // namespace annulus::statemachine
