// Tells the replicas what a client sees (trace_messages.h). Four times a second it reports the
// client's latencies and timeouts, and has a sample of its batches traced, and it also has each
// batch traced that is slower than the recent ones. An idle client sends nothing.
#pragma once

#include <array>
#include <cstdint>
#include <string_view>

#include "consensus/wire/trace_messages.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

class ClientReporter {
 public:
  static constexpr Nanos kInterval = 250 * kMillisecond;

  /// A batch that has been answered.
  struct Batch {
    ValueId id;
    bool is_unordered = false;  // It holds reads outside the order.
    std::uint32_t commands = 0;
    Nanos began = 0;  // when its first command was submitted
    Nanos first_sent = 0;
    Nanos last_sent = 0;
    std::uint64_t first_sequence = 0;  // as in Trace
    NodeId coordinator = kNoNode;
    NodeId named_replica = kNoNode;  // It is set if other replicas had to be asked.
    std::string_view held_for = {};  // a word for why the client has not sent it at once
  };
  /// What the client has counted since its start.
  struct Totals {
    std::uint64_t completions = 0;
    std::uint64_t timeouts = 0;
  };

  /// `configuration` outlives it.
  explicit ClientReporter(const Configuration& configuration) : configuration_(configuration) {}

  void on_reply(NodeId replica) { replica_ = replica; }
  /// Call it for each batch that is answered. If it returns true, pass the batch to trace().
  bool wants_trace(bool is_unordered, std::uint32_t commands, Nanos began, Nanos now) {
    Sampler& sampler = samplers_[is_unordered ? 1 : 0];
    sampler.commands += commands;
    return began >= sampler.sample_from || now - began > sampler.slow_above;
  }
  void trace(const Batch& batch, Nanos now, Effects& effects);

  /// Returns when report() has to be called.
  Nanos report_at(const Totals& totals) const {
    const bool has_news =
        totals.completions != reported_.completions || totals.timeouts != reported_.timeouts;
    return has_news ? reported_at_ + kInterval : kNever;
  }
  /// `effects` has room for kLearnersMax frames.
  void report(const Totals& totals, const dataplane::Histogram& latency, Nanos now,
              Effects& effects);

 private:
  /// Reads outside the order have their own, or their short times would hide the writes.
  struct Sampler {
    std::uint32_t commands = 0;  // since the last sample
    Nanos sample_from = 0;
    Nanos slow_above = 0;
  };

  const Configuration& configuration_;
  NodeId replica_ = kNoNode;  // has sent the last reply
  std::array<Sampler, 2> samplers_;
  Totals reported_;
  Nanos reported_at_ = -kInterval;
  /// The reported part of each bucket of the latencies, modulo 2^32.
  std::array<std::uint32_t, dataplane::Histogram::kBuckets> buckets_{};
};

}  // namespace annulus::consensus
