// The background jobs of one thread. The list numbers them, which keeps their tags apart, and
// passes polls, answers and hints on to them. It knows their types, so that the calls of every turn
// are inlined instead of virtual.
#pragma once

#include <algorithm>
#include <array>
#include <concepts>
#include <cstdint>
#include <tuple>

#include "proxy/cluster/background_job.h"

namespace annulus::proxy {

template <std::derived_from<BackgroundJob>... Jobs>
class JobList {
 public:
  /// The jobs outlive the list.
  explicit JobList(Jobs&... jobs) : jobs_(jobs...), by_number_{nullptr, &jobs...} {
    std::uint64_t number = 0;
    (jobs.set_number(++number), ...);
  }

  /// Polls the jobs of one phase in the order of the list.
  template <TurnPhase kPhase>
  void poll(Nanos now) {
    ((Jobs::kPhase == kPhase ? std::get<Jobs&>(jobs_).poll(now) : void()), ...);
  }
  /// Returns the earliest deadline of all jobs.
  Nanos deadline(Nanos now) const {
    Nanos earliest = kNever;
    ((earliest = std::min(earliest, std::get<Jobs&>(jobs_).deadline(now))), ...);
    return earliest;
  }
  /// The completion must have the tag of a job.
  void on_answer(const statemachine::Completion& completion, Nanos now) {
    by_number_[completion.tag >> BackgroundJob::kIdBits]->on_answer(completion, now);
  }
  void on_hint(std::uint64_t topic, Nanos now) {
    (std::get<Jobs&>(jobs_).on_hint(topic, now), ...);
  }

 private:
  std::tuple<Jobs&...> jobs_;
  std::array<BackgroundJob*, 1 + sizeof...(Jobs)> by_number_;
};

}  // namespace annulus::proxy
