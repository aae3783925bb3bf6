// A running cluster as `annulus bench load` reaches it: by the native client or a Redis port. A
// target uses only keys that begin with its prefix, and checks every reply.
#pragma once

#include <cstdint>
#include <string>

#include "dataplane/result.h"
#include "perf/bench/load/key_chooser.h"
#include "perf/bench/report.h"

namespace annulus::bench {

class OwnCommands;

struct LoadShape {
  std::string key_prefix;
  std::uint32_t keys = 100'000;
  std::uint32_t value_bytes = 100;
  std::uint32_t read_percent = 0;
  std::uint32_t ttl_seconds = 600;
  /// If it is set, the load has no keys, and sends `own` to this service.
  std::string service = {};
  OwnCommands* own = nullptr;
};

/// What is known of a target before it is loaded.
struct TargetFacts {
  std::uint64_t used_bytes = 0;  // of the fullest partition
  std::uint64_t limit_bytes = 0;
  std::uint32_t outstanding_max = 0;  // commands that the generator may have in flight
  std::uint32_t batch_max = 0;        // commands in a native batch, or in a pipeline
  std::string client;                 // It describes the client in words.
  // Only a Redis port tells these two.
  std::string durability = {};
  std::int64_t local_process = 0;  // the server's process id, if it runs on this machine
};

/// What the generator measured at one offered rate.
struct LoadStep {
  /// A step may end this much behind its schedule, as a share of its length.
  static constexpr double kLagMax = 0.05;

  std::uint64_t offered_per_second = 0;
  std::uint64_t commands = 0;   // that were answered correctly
  std::uint64_t failed = 0;     // that timed out, or were refused because the cluster was not ready
  double seconds = 0;           // until the last reply, and at least the length of the step
  double sent_seconds = 0;      // the part of the schedule whose commands were sent
  LatencyFigures latency = {};  // from the scheduled time of each command
  /// The share of the time in which the generator waited neither for its schedule nor for replies.
  double generator_busy = 0;

  double per_second() const { return static_cast<double>(commands) / seconds; }
  bool kept_up() const { return failed == 0 && sent_seconds >= (1 - kLagMax) * seconds; }
};

/// Both methods fail at a wrong reply. They also fail after Ctrl-C, except when removing keys.
class LoadTarget {
 public:
  virtual ~LoadTarget() = default;
  virtual const TargetFacts& facts() const = 0;
  /// Returns false if a command failed in a way that may pass, so that it is worth repeating.
  virtual annulus::Result<bool> sweep(Sweep sweep) = 0;
  /// Does what run() would otherwise have to do before it can send.
  virtual Status prepare(std::uint64_t /*per_second*/, double /*seconds*/) { return {}; }
  /// Sends commands at Poisson arrival times, and waits for the replies.
  virtual annulus::Result<LoadStep> run(std::uint64_t per_second, double seconds) = 0;
};

inline Error load_interrupted() { return Error{"interrupted"}; }
inline Error load_key_gone() {
  return Error{
      "a key of this run has disappeared, so the step is void; check whether a client has flushed "
      "the store, or keys were evicted"};
}
inline Error load_value_wrong() {
  return Error{
      "a read did not return the value that was written last, so the step is void; unless another "
      "client has written to the keys of this run, this is a bug"};
}

}  // namespace annulus::bench
