#include "consensus/wire/trace_messages.h"

#include "dataplane/counters.h"

namespace annulus::consensus {
namespace {

/// A hold travels as a stall of the client, in a stage of this name and the reason. Release 0.8
/// accepts no other size of the message and no other cause, and prints the name as it is.
constexpr std::string_view kHoldPrefix = "held:";

}  // namespace

void Trace::note_hold(std::string_view reason) {
  const Nanos length = part(TracePart::kBatching);
  if (length < kMillisecond) return;
  stall = {static_cast<std::uint64_t>(length), raw(kNoNode), dataplane::StallCause::kWorked, {}};
  char* const end = stall.stage.data() + kHoldPrefix.copy(stall.stage.data(), kHoldPrefix.size());
  reason.copy(end, stall.stage.size() - kHoldPrefix.size() - 1);
}

std::string_view Trace::hold() const {
  const std::string_view stage(stall.stage.data());
  return stage.starts_with(kHoldPrefix) ? stage.substr(kHoldPrefix.size()) : std::string_view();
}

void Trace::note_stalls(const Stay& stay) {
  dataplane::stalls_of_process().visit_latest(stay.began, [&](const auto& found) {
    const Nanos began = found.ended - found.length;
    if (found.event.thread != stay.thread || began >= stay.ended) return;
    const Nanos unread = stay.was_received ? std::max<Nanos>(stay.began - began, 0) : 0;
    const Nanos within = std::min(found.ended, stay.ended) - std::max(began, stay.began);
    unread_ns = std::min<std::uint64_t>(unread_ns + unread, total_ns);
    const auto delay = static_cast<std::uint64_t>(std::clamp<Nanos>(unread + within, 0, total()));
    if (delay <= stall.ns) return;
    const bool is_named = found.event.stage[0] != 0;
    stall = {delay, raw(stay.node), found.event.cause,
             is_named ? found.event.stage : dataplane::stage_name(stay.stage)};
  });
}

/// The parts may exceed the total if an earlier attempt was answered after a retry.
void Trace::settle() {
  using enum TracePart;
  set(kLog, std::min(part(kLog), part(kVote)));
  add(kVote, -part(kLog));
  Nanos left = total();
  for (const TracePart which :
       {kExecution, kLog, kVote, kQueue, kReply, kBatching, kRetry, kUnknown}) {
    set(which, std::min(part(which), left));
    left -= part(which);
  }
  const Nanos unread = std::min(static_cast<Nanos>(unread_ns.get()), left);
  add(kQueue, unread);
  set(kNetwork, left - unread);
}

bool valid_client_report(const dataplane::Frame& frame) {
  if (frame.message.size() < sizeof(ClientReport) || frame.payload) return false;
  const auto& m = message<ClientReport>(frame);
  return frame.message.size() == sizeof m + m.count * sizeof(LatencyCount) &&
         std::ranges::all_of(entries<LatencyCount>(m, m.count), [](const LatencyCount& each) {
           return each.bucket < dataplane::Histogram::kBuckets;
         });
}

/// The name of the stage is printed as it is.
bool valid_trace(const dataplane::Frame& frame) {
  if (frame.message.size() != sizeof(Trace) || frame.payload) return false;
  const auto& m = message<Trace>(frame);
  const auto is_within_total = [&](std::uint64_t length) { return length <= m.total_ns; };
  return m.total_ns <= std::uint64_t{kTracedMax} && is_within_total(m.unread_ns) &&
         is_within_total(m.stall.ns) && std::ranges::all_of(m.parts_ns, is_within_total) &&
         m.step <= TraceStep::kDone && m.stall.cause < dataplane::StallCause::kCount &&
         m.stall.stage.back() == 0 &&
         std::ranges::all_of(m.stall.stage, [](char c) { return c == 0 || (c > ' ' && c <= '~'); });
}

void publish_trace(Trace trace, const Configuration& configuration, NodeId self, Effects& effects) {
  trace.step = TraceStep::kDone;
  for (const LearnerMember& replica : configuration.learners) {
    if (replica.id == kNoNode || replica.id == self) continue;
    effects.send_now(replica.endpoint, MessageType::kTrace, trace);
  }
}

}  // namespace annulus::consensus
