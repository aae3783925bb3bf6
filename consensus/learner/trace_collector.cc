#include "consensus/learner/trace_collector.h"

#include <algorithm>
#include <optional>

namespace annulus::consensus {
namespace {

/// What one worker has done for a batch.
struct WorkerCalls {
  Nanos spent = 0;
  Nanos speculated = 0;  // the part of that before the batch was delivered
  Nanos ended = 0;
  std::uint64_t thread = 0;
};

/// Returns the calls of the worker that has finished last, because the client has waited for it.
WorkerCalls last_calls(const ReplyRings& workers, std::uint64_t key,
                       const Timeline::Event& arrival) {
  WorkerCalls last;
  for (const Timeline& timeline : workers.timelines()) {
    WorkerCalls calls{.thread = timeline.thread()};
    timeline.find(key, arrival.began, [&](const Timeline::Event& event) {
      if (event.kind != Timeline::Kind::kCalls) return;
      calls.spent += event.ended - event.began;
      calls.speculated += std::max<Nanos>(std::min(event.ended, arrival.ended) - event.began, 0);
      calls.ended = std::max(calls.ended, event.ended);
    });
    if (calls.ended > last.ended) last = calls;
  }
  return last;
}

}  // namespace

RecentTraces& traces_of_process() {
  static RecentTraces traces;
  return traces;
}

void TraceCollector::on_trace(Trace trace, const Endpoint& from, Nanos now, Effects& effects) {
  if (trace.step == TraceStep::kReplica) {
    trace.client_address = from.address;
    trace.client_port = from.port;
    trace.replica = raw(self_);
    // A long stall makes a client order its batch again, but it is the first attempt that has met
    // it.
    if (trace.first_sequence != 0 && add_parts(trace, trace.first_sequence)) {
      trace.set(TracePart::kRetry, trace.total());
    } else if (!add_parts(trace, trace.value.sequence)) {
      trace.set(TracePart::kUnknown, trace.total());
    }
    const auto coordinator = configuration_.acceptor_index(NodeId{trace.coordinator.get()});
    if (trace.instance != 0 && coordinator) {
      trace.step = TraceStep::kCoordinator;
      effects.send_now(configuration_.acceptors[*coordinator].endpoint, MessageType::kTrace, trace);
      return;
    }
    publish_trace(trace, configuration_, self_, effects);
  }
  trace.settle();
  finished_.add({now, trace.total(), trace}, trace.weight != 0);
}

/// Returns false if the replica does not know that attempt.
bool TraceCollector::add_parts(Trace& trace, std::uint64_t sequence) const {
  using Kind = Timeline::Kind;
  const std::uint64_t key = Timeline::key_of(trace.value.epoch, sequence);
  std::optional<Timeline::Event> arrival;
  Nanos since = 0;
  own_.find(key, since, [&](const Timeline::Event& event) {
    since = event.began - trace.total();
    // A query may have come before the batch was decided.
    if (event.kind == Kind::kOrdered || event.kind == Kind::kRead) arrival = event;
  });
  if (!arrival) return false;
  const WorkerCalls calls = last_calls(workers_, key, *arrival);
  const Nanos ready = std::max(calls.ended, arrival->ended);

  Nanos queried = kNever;
  own_.find(key, ready, [&](const Timeline::Event& event) {
    if (event.kind == Kind::kQuery && event.began > ready) queried = event.began;
  });
  Nanos sent = ready;
  Nanos sent_unasked = 0;
  const auto note_frame = [&](const Timeline::Event& event) {
    if (event.kind != Kind::kSent) return;
    Nanos& latest = event.ended < queried ? sent_unasked : sent;
    latest = std::max(latest, event.ended);
  };
  own_.find(key, ready, note_frame);
  for (const Timeline& timeline : workers_.timelines()) timeline.find(key, ready, note_frame);
  // A reply that had left before the query was slow or lost, which counts for the network.
  if (sent_unasked != 0) sent = sent_unasked;
  const Nanos retry = trace.late_replica != 0 && sent >= queried ? queried - ready : 0;

  const Nanos ordering = arrival->ended - arrival->began - calls.speculated;
  trace.instance = arrival->kind == Kind::kOrdered ? raw(arrival->instance) : 0;
  trace.set(TracePart::kVote, ordering);
  trace.set(TracePart::kExecution, calls.spent);
  trace.set(TracePart::kQueue, ready - arrival->began - ordering - calls.spent);
  trace.set(TracePart::kReply, sent - ready - retry);
  trace.add(TracePart::kRetry, retry);
  trace.note_stalls({self_, "worker", arrival->began, sent, false, calls.thread});
  trace.note_stalls({self_, "learner", arrival->began, sent});
  return true;
}

}  // namespace annulus::consensus
