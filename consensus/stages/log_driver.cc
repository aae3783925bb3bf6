#include "consensus/stages/log_driver.h"

#include "dataplane/wait_set.h"

namespace annulus::consensus {
namespace {

/// A log that wakes its core still has work that no transfer announces, such as its superblock.
constexpr Nanos kLogLookEvery = 200 * kMicrosecond;

std::shared_ptr<dataplane::WaitSet> wait_set_of(const dataplane::Transport& transport,
                                                AcceptorLog* log) {
  if (log == nullptr || transport.wait_descriptor() < 0) return nullptr;
  auto waits = std::make_shared<dataplane::WaitSet>();
  return waits->add(transport.wait_descriptor()) && log->wake_through(waits) ? waits : nullptr;
}

}  // namespace

LogDriver::LogDriver(AcceptorLog* log, const dataplane::Transport& transport,
                     const Acceptor& acceptor, BackupWitness& backup_witness)
    : log_(log),
      acceptor_(acceptor),
      backup_witness_(backup_witness),
      waits_(wait_set_of(transport, log)) {
  CHECK(acceptor.storage().keeps_all() == (log != nullptr));
}

int LogDriver::wait_descriptor() const { return waits_ != nullptr ? waits_->descriptor() : -1; }

Nanos LogDriver::submit(Nanos now) {
  if (log_ == nullptr) return kNever;
  const InstanceWindow& window = acceptor_.window();
  log_->note(window.history().mark());
  log_->trim(window.trimmed_below());
  backup_witness_.note(window.chosen_below(), now);
  log_->submit(now);
  if (backup_witness_.awaits_turn()) return now;
  if (!progress_.busy && acceptor_.storage().writes().idle()) return kNever;
  return waits_ != nullptr ? now + kLogLookEvery : now;
}

void LogDriver::on_trimmed(Instance below) {
  if (log_ == nullptr) return;
  if (below > acceptor_.window().chosen_below()) log_->skip(below);
  if (below <= acceptor_.window().trimmed_below()) return;
  // These values leave the memory even if the log still has those of earlier ballots.
  log_->keep_for_backup({});
  log_->keep_for_standbys({});
  log_->trim(below);
}

}  // namespace annulus::consensus
