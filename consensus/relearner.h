// Decided values that the worker of a replica wants once more: it knows that they were ordered, and
// has not executed them since its start. Acceptors are asked for them, beside whatever the learner
// learns, and they are told in the order in which they were wanted, but for early ones. Pure; on
// the core of the network stage.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "consensus/assembly.h"
#include "consensus/delivery.h"
#include "consensus/effects.h"
#include "consensus/port.h"
#include "consensus/ring.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

struct WantedValue {
  Instance instance{};
  std::uint64_t content_hash = 0;  // by which it is known, whoever has it
  /// Before its turn. A log that is still being read back may take long to find it, so values in
  /// their turn do not wait behind it.
  bool early = false;
};

/// Between a worker and its network stage.
struct Relearning {
  static constexpr std::uint32_t kWantedMax = 64;

  /// Before the network stage is made: what is ordered up to there is to be had here only, and the
  /// learner goes on behind it. 0: nothing will be wanted.
  Instance through{};
  dataplane::SpscRing<WantedValue> wanted{kWantedMax};  // by the worker
  dataplane::SpscRing<Delivery> values{kWantedMax};     // to it, as many as were wanted
  /// By the network stage, once: acceptors have given up one that is wanted.
  std::atomic<bool> lost{false};
  /// By the worker, once: nothing is wanted any more.
  std::atomic<bool> over{false};
};

class Relearner {
 public:
  /// `self`: whose acceptor is asked first.
  Relearner(const Configuration& configuration, std::uint32_t self, Relearning& relearning,
            dataplane::BufferPool& pool)
      : configuration_(configuration), self_(self), relearning_(relearning), pool_(pool) {}

  /// False if the value is not one that is wanted.
  bool on_value(const Received& in, Nanos now);
  void on_trimmed(const Trimmed& trimmed);

  /// Once a turn.
  void tick(Nanos now, Effects& effects);
  Nanos deadline() const { return deadline_; }

 private:
  struct Place {
    WantedValue wanted;
    Assembly assembly;
    Nanos pull_at = 0;
    std::uint32_t pulls = 0;
  };
  Place& place(std::uint64_t number) { return places_[number % places_.size()]; }
  std::uint32_t fragments_of(const Place& place) const;
  void tell(Nanos now);
  void pull(Nanos now, Effects& effects);

  const Configuration& configuration_;
  const std::uint32_t self_;
  Relearning& relearning_;
  dataplane::BufferPool& pool_;
  std::array<Place, Relearning::kWantedMax> places_;  // a ring, in the order of wanting
  std::uint64_t first_ = 0;
  std::uint64_t next_ = 0;
  std::uint32_t acceptor_turn_ = 0;
  std::uint32_t fragments_usual_ = 1;  // of a value
  Nanos deadline_ = 0;
};

}  // namespace annulus::consensus
