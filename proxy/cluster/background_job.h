// The interface of the work that a proxy's thread does besides serving its connections, such as
// eviction or the reading of the settings. A job acts when it is polled, when the cluster answers
// one of its commands, and when a hint arrives. A JobList makes these calls, on the job's thread.
#pragma once

#include <cstdint>

#include "dataplane/clock.h"
#include "statemachine/client.h"

namespace annulus::proxy {

/// The points in a thread's turn at which jobs are polled.
enum class TurnPhase : std::uint8_t {
  kBeforeCommands,  // for jobs that must come before the clients, which may fill all sessions
  kAfterCommands,   // The job's commands leave in the same turn as those of the clients.
  kAfterAnswers,    // The cluster's answers have arrived, and no reply has been sent yet.
};

/// A job is a final class. It overrides what it needs, and may declare another kPhase.
class BackgroundJob {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kAfterCommands;
  /// A tag has the job's number above this many bits. Numbers begin at 1, because the tag of a
  /// client's command is the index of its slot.
  static constexpr unsigned kIdBits = 56;

  static bool is_job_tag(std::uint64_t tag) { return tag >> kIdBits != 0; }
  /// The JobList calls it before the job sends anything.
  void set_number(std::uint64_t number) { number_ = number; }

  /// It is called once in every turn, so it must be cheap while there is nothing to do.
  virtual void poll(Nanos /*now*/) {}
  /// Returns the time at which a sleeping thread has to wake up for this job.
  virtual Nanos deadline(Nanos /*now*/) const { return kNever; }
  /// Receives the answer to a command that was sent with tag_for().
  virtual void on_answer(const statemachine::Completion& /*completion*/, Nanos /*now*/) {}
  /// Every job receives the hints for all topics that the thread listens to.
  virtual void on_hint(std::uint64_t /*topic*/, Nanos /*now*/) {}

 protected:
  ~BackgroundJob() = default;

  /// Returns the tag for a command of this job. The job chooses `id`, which has at most kIdBits
  /// bits, and gets it back from id_of().
  std::uint64_t tag_for(std::uint64_t id = 0) const { return number_ << kIdBits | id; }
  static std::uint64_t id_of(const statemachine::Completion& completion) {
    return completion.tag % (std::uint64_t{1} << kIdBits);
  }

 private:
  std::uint64_t number_ = 0;
};

}  // namespace annulus::proxy
