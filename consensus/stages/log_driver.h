// Drives an acceptor's log: it starts the writes, takes their progress, and says when the log needs
// its next turn. The acceptor's stage owns it.
#pragma once

#include <memory>

#include "consensus/acceptor/acceptor.h"
#include "consensus/acceptor/backup_witness.h"

namespace annulus::consensus {

class LogDriver {
 public:
  /// The arguments outlive it. `log` may be null, and poll() must then not be called.
  LogDriver(AcceptorLog* log, const dataplane::Transport& transport, const Acceptor& acceptor,
            BackupWitness& backup_witness);

  /// A descriptor that the transport and the log both make readable, or -1 if one of them cannot.
  int wait_descriptor() const;
  const LogProgress& poll(Nanos now) { return progress_ = log_->poll(now); }
  const LogProgress& progress() const { return progress_; }
  /// Whether there is a log that may have no room for a value of `bytes`.
  bool lacks_room(std::uint32_t bytes) const {
    return log_ != nullptr && progress_.space < log_cost(bytes);
  }
  /// Starts the pending writes. Returns when the log wants to be polled again.
  Nanos submit(Nanos now);
  /// The other acceptors have trimmed the instances before `below`. Call it before the acceptor
  /// skips them.
  void on_trimmed(Instance below);

 private:
  AcceptorLog* const log_;
  const Acceptor& acceptor_;
  BackupWitness& backup_witness_;
  const std::shared_ptr<dataplane::WaitSet> waits_;
  LogProgress progress_;
};

}  // namespace annulus::consensus
