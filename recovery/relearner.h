// Decided values that the worker of a replica wants once more: it knows that they were ordered, and
// has not executed them since its start. Acceptors are asked for them, beside whatever the learner
// learns, and they are told in the order in which they were wanted, but for early ones. Pure; on
// the core of the network stage.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/assembly.h"
#include "consensus/effects.h"
#include "consensus/port.h"
#include "consensus/relearning.h"
#include "consensus/ring.h"

namespace annulus::recovery {

class Relearner {
 public:
  /// `self`: whose acceptor is asked first.
  Relearner(const consensus::Configuration& configuration, std::uint32_t self,
            consensus::Relearning& relearning, dataplane::BufferPool& pool)
      : configuration_(configuration), self_(self), relearning_(relearning), pool_(pool) {}

  /// False if the value is not one that is wanted.
  bool on_value(const consensus::Received& in, Nanos now);
  /// Whether the value is decided for a wanted instance, and is not the one that was executed
  /// there.
  bool contradicted_by(const consensus::Received& in) const;
  void on_trimmed(const consensus::Trimmed& trimmed);

  /// Once a turn.
  void tick(Nanos now, consensus::Effects& effects);
  Nanos deadline() const { return deadline_; }

 private:
  struct Place {
    consensus::WantedValue wanted;
    consensus::Assembly assembly;
    Nanos pull_at = 0;
    std::uint32_t pulls = 0;
    std::uint32_t acceptor_turn = 0;  // of its last pull
  };
  Place& place(std::uint64_t number) { return places_[number % places_.size()]; }
  std::uint32_t fragments_of(const Place& place) const;
  void tell(Nanos now);
  void pull(Nanos now, consensus::Effects& effects);

  const consensus::Configuration& configuration_;
  const std::uint32_t self_;
  consensus::Relearning& relearning_;
  dataplane::BufferPool& pool_;
  std::array<Place, consensus::Relearning::kWantedMax> places_;  // a ring, in the order of wanting
  std::uint64_t first_ = 0;
  std::uint64_t next_ = 0;
  std::uint32_t acceptor_turn_ = 0;
  std::uint32_t fragments_usual_ = 1;  // of a value
  Nanos deadline_ = 0;
};

}  // namespace annulus::recovery
