#include "statemachine/execution/worker/name_stopper.h"

#include <algorithm>

namespace annulus::statemachine {

void NameStopper::on_no_space(const Descriptor& descriptor, const CommandHeader& header,
                              const AtomicCommand& write, Outcome& outcome) {
  const std::uint64_t sequence = write_name(header).sequence;
  const auto run = std::ranges::find_last_if(descriptor.named_runs, [&](const NamedRun& each) {
    return each.session == header.session && each.first <= sequence;
  });
  if (run.empty() || !is_limit_the_cause(write)) return;
  SessionDirectory& sessions = context_.state.sessions;
  sessions.stop_name(run.front(), sequence);
  outcome.status = kNameStopped;
  // The cache may turn a longer answer into kReplyDropped, which says that the write was executed.
  if (outcome.bytes.size() > sessions.find(header.session)->reply_bytes) outcome.bytes = {};
}

/// A service may also answer kNoSpace for a reason of its own, although the write's growth fits.
/// That must count as executed, because other replicas may have executed later writes beside it.
bool NameStopper::is_limit_the_cause(const AtomicCommand& write) {
  const auto parts = router_.parts_of(write).value_or(std::span<const AtomicCommand>());
  for (std::size_t id = 1; id < context_.services.size(); ++id) {
    const auto service = static_cast<std::uint8_t>(id);
    if (!std::ranges::contains(parts, service, &AtomicCommand::service)) continue;
    const OwnedService* const owned = router_.owned(service);
    if (owned == nullptr || router_.growth_of(parts, service) > owned->room()) return true;
  }
  return false;
}

}  // namespace annulus::statemachine
