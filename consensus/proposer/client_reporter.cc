#include "consensus/proposer/client_reporter.h"

#include <algorithm>
#include <cmath>
#include <cstring>
#include <utility>

namespace annulus::consensus {
namespace {

/// A client has the initial level until it has heard of the members, and for ever without
/// replication.
bool knows_members(const Configuration& members) { return members.versions.rules().is_served(); }

}  // namespace

void ClientReporter::trace(const Batch& batch, Nanos now, Effects& effects) {
  const Nanos total = std::clamp<Nanos>(now - batch.began, 0, kTracedMax);
  Sampler& sampler = samplers_[batch.is_unordered ? 1 : 0];
  Trace trace{};
  if (batch.began >= sampler.sample_from) {
    trace.weight = std::exchange(sampler.commands, 0);
    sampler.sample_from = now + kInterval;
    sampler.slow_above /= 2;
  }
  // The margin keeps the batches behind a stall from being traced one after another.
  sampler.slow_above = std::max(sampler.slow_above, total + total / 4);
  const auto replica = configuration_.learner_index(replica_);
  if (!replica || !knows_members(configuration_)) return;
  trace.value = to_wire(batch.id);
  trace.first_sequence = batch.first_sequence;
  trace.total_ns = static_cast<std::uint64_t>(total);
  trace.set(TracePart::kBatching, batch.first_sent - batch.began);
  trace.set(TracePart::kRetry, batch.last_sent - batch.first_sent);
  trace.commands = batch.commands;
  trace.coordinator = raw(batch.coordinator);
  trace.late_replica = batch.named_replica != replica_ ? raw(batch.named_replica) : 0;
  if (!batch.held_for.empty()) trace.note_hold(batch.held_for);
  trace.note_stalls({kNoNode, "client", now, now});
  effects.send_now(configuration_.learners[*replica].endpoint, MessageType::kTrace, trace);
}

void ClientReporter::report(const Totals& totals, const dataplane::Histogram& latency, Nanos now,
                            Effects& effects) {
  const Totals before = std::exchange(reported_, totals);
  const Nanos period = std::max(now - std::exchange(reported_at_, now), kInterval);
  const double rate = static_cast<double>(totals.completions - before.completions) * kSecond /
                      static_cast<double>(period);
  struct {
    ClientReport head;
    std::array<LatencyCount, kLatencyCountsMax> counts;
  } report{{totals.timeouts, static_cast<std::uint32_t>(totals.timeouts - before.timeouts),
            static_cast<std::uint32_t>(std::lround(rate)), 0},
           {}};
  // The slowest come first. If the frame has no room for the fastest, they join its last entry.
  std::uint16_t count = 0;
  for (std::uint32_t bucket = latency.buckets_used(); bucket-- != 0;) {
    const auto all = static_cast<std::uint32_t>(latency.in_bucket(bucket));
    if (all == buckets_[bucket]) continue;
    if (count < kLatencyCountsMax) report.counts[count++].bucket = bucket;
    u32le& commands = report.counts[count - 1].commands;
    commands = commands + all - std::exchange(buckets_[bucket], all);
  }
  report.head.count = count;
  if (!knows_members(configuration_)) return;
  const std::size_t bytes = sizeof report.head + count * sizeof(LatencyCount);
  for (const LearnerMember& replica : configuration_.learners) {
    if (replica.id == kNoNode) continue;
    Outgoing& out = effects.send_now(replica.endpoint, MessageType::kClientReport, bytes);
    std::memcpy(out.message(), &report, bytes);
  }
}

}  // namespace annulus::consensus
