// What a cluster counts at the end of a run, beside the counters of its nodes (rare_paths.h).
#include <algorithm>

#include "tests/sim/cluster/cluster.h"

namespace annulus::sim {
namespace {

/// Counts the segments that hold trees, and the entries that lie in another hash bucket than their
/// own because that one was full.
void count_kv_segments(statemachine::SegmentStore& segments,
                       std::map<std::string, std::uint64_t>& counters) {
  using statemachine::kv::KvSegmentKind;
  for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
    const statemachine::SegmentId id{i};
    if (!segments.live(id)) continue;
    const auto& segment = *reinterpret_cast<const statemachine::kv::KvSegment*>(segments.at(id));
    if (segment.kind == KvSegmentKind::kPages) ++counters["kv.segments_of_pages"];
    if (segment.kind != KvSegmentKind::kEntries) continue;
    for (const auto& bucket : std::span(segment.buckets(), segment.bucket_count)) {
      counters["kv.entries_displaced"] += bucket.displaced;
    }
  }
}

}  // namespace

void Cluster::count_reuse(Replica& replica, std::map<std::string, std::uint64_t>& counters) {
  const auto add = [&](const std::string& service, const statemachine::SegmentChanges& changes) {
    counters[service + ".segments_split"] += changes.split;
    counters[service + ".segments_merged"] += changes.merged;
    counters[service + ".segments_compacted"] += changes.compacted;
  };
  add("kv", replica.kv.changes());
  count_kv_segments(replica.kv.segments(), counters);
  add("btree", replica.btree.changes());
  const std::uint64_t opened =
      replica.engine.counters()[statemachine::WorkerCounter::kSessionsOpened].get();
  const std::uint64_t places = replica.engine.state().engine.sessions.records().size();
  counters["sessions.places_used_again"] += opened - std::min(opened, places);
}

void Cluster::count(std::map<std::string, std::uint64_t>& counters) const {
  for (const auto& [name, value] : counted_) counters[name] += value;
  for (const auto& [name, value] : history_.redis) counters[name] += value;
  upgrade_.count(counters);
  counters["history.completed"] = history_.completed;
  counters["history.unknown"] = history_.unknown;
  counters["history.replies_dropped"] = history_.replies_dropped;
  counters["history.refused_by_session"] = history_.refused_by_session;
  counters["history.refused_for_room"] = history_.refused_for_room;
  counters["history.conditions_failed"] = history_.conditions_failed;
  counters["order.delivered"] = checker_.delivered();
  counters["order.ballots"] = checker_.ballots();
  counters["order.masked"] = checker_.masked_deliveries();
  counters["order.repeated_values"] = checker_.repeated_values();
  counters["order.proposer_reorders"] = checker_.proposer_reorders();
  counters["order.restarts"] = checker_.restarts();
  counters["order.admitted"] = checker_.admitted();
  counters["foreigner.spoken"] = foreigner_ != nullptr ? foreigner_->spoken() : 0;
  if (intruder_ != nullptr) intruder_->count(counters);
  counters["raw.retransmitted"] = raw_retransmitted();
  for (const LearnerMachine& machine : learners_) count_reuse(*machine.replica, counters);
  for (const AcceptorMachine& machine : acceptors_) {
    for (std::size_t i = 0;
         machine.platter != nullptr && i < static_cast<std::size_t>(DiskEvent::kCount); ++i) {
      const auto event = static_cast<DiskEvent>(i);
      counters[std::string("disk.") + to_string(event)] += machine.platter->count(event);
    }
  }
}

std::uint64_t Cluster::raw_retransmitted() const {
  std::uint64_t sum = 0;
  for (const RawMachine& machine : raw_clients_) sum += machine.client->retransmitted();
  return sum;
}

}  // namespace annulus::sim
