#include "consensus/acceptor/trace_witness.h"

#include <algorithm>
#include <bit>

#include "consensus/wire/trace_messages.h"

namespace annulus::consensus {

bool TraceWitness::on_frame(const Received& in, Nanos /*now*/, Effects& effects) {
  if (in.type != MessageType::kTrace) return false;
  Trace trace = message<Trace>(in.frame);
  const NodeId node = configuration_.acceptors[self_].id;
  const Instance instance{trace.instance.get()};
  const InstanceWindow::Slot& slot = window_.slot(instance);
  const bool is_held = slot.has_accepted(instance);
  if (is_held && trace.step == TraceStep::kCoordinator && slot.decided_at != 0) {
    // The replica has measured until it could deliver the batch, for which its queue needs room.
    const Nanos excess =
        std::max<Nanos>(trace.part(TracePart::kVote) - (slot.decided_at - slot.accepted_at), 0);
    trace.add(TracePart::kVote, -excess);
    trace.add(TracePart::kQueue, excess + slot.accepted_at - slot.submitted_at);
    trace.note_stalls({node, "acceptor", slot.submitted_at, slot.decided_at});
    trace.voters = has_log_ ? raw(slot.deciders) : 0;
  }
  if (is_held && (trace.voters >> self_ & 1U) != 0) {
    const Nanos write = slot.durable_at - slot.accepted_at;
    trace.set(TracePart::kLog, std::max(trace.part(TracePart::kLog), write));
    if (trace.step == TraceStep::kVoter) {
      trace.note_stalls({node, "acceptor", slot.accepted_at, slot.durable_at});
    }
  }
  trace.step = TraceStep::kVoter;
  trace.voters = trace.voters & ~(1U << self_) & ((1U << configuration_.acceptors.size()) - 1);
  if (trace.voters == 0) {
    publish_trace(trace, configuration_, node, effects);
  } else {
    const auto next = static_cast<std::size_t>(std::countr_zero(trace.voters.get()));
    effects.send_now(configuration_.acceptors[next].endpoint, MessageType::kTrace, trace);
  }
  return true;
}

}  // namespace annulus::consensus
