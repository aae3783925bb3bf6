// The commands of one emulated client, which checks every reply.
#pragma once

#include "perf/bench/load/load.h"

namespace annulus::bench {

/// Another thread than the one that polls its stage may call it. See Load for the methods.
class CheckedLoad {
 public:
  virtual ~CheckedLoad() = default;

  virtual dataplane::Stage& stage() = 0;
  virtual void set_phase(Load::Phase phase) = 0;
  virtual bool settled() const = 0;
  virtual const dataplane::Counters<LoadCounter>& counters() const = 0;
  virtual const dataplane::Histogram& latency() const = 0;
  /// It is null unless the commands come from a Load.
  virtual Load* generator() { return nullptr; }
};

}  // namespace annulus::bench
