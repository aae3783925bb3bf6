#include "consensus/wire/founding_filter.h"

#include <utility>

namespace annulus::consensus {

void FoundingFilter::learn(FoundingId founding) {
  if (is_named(own_) || founding == kNoFounding || are_different(own_, founding)) return;
  own_ = founding;
}

bool FoundingFilter::examine(const Received& in, Nanos now) {
  const FoundingId theirs = founding_of_sender(in);
  if (theirs == kNoFounding) return true;
  const bool is_foreign = are_different(own_, theirs);
  if (is_foreign || raw(foreign_) != 0) note_acceptor(in.from, is_foreign, now);
  if (learns_from_frames_ && is_named(theirs)) learn(theirs);
  return !is_foreign;
}

/// Clients and empty nodes belong to no founding. A cluster that is born with an identity decides
/// it before anything else, so a member that has got further without one holds older data.
FoundingId FoundingFilter::founding_of_sender(const Received& in) const {
  const dataplane::FrameHeader& header = *in.frame.header;
  if (const FoundingId stamp{header.sequence.get()}; is_named(stamp)) return stamp;
  if (!is_named(own_) && raw(foreign_) == 0) return kNoFounding;  // The rest would not matter.
  if (in.type == MessageType::kPhase2A &&
      message<Phase2A>(in.frame).instance > raw(kFirstInstance)) {
    return kUnnamedFounding;
  }
  const NodeId sender = in.sender();
  const bool is_member = sender != kNoNode && (raw(sender) >= kFirstAssignedId ||
                                               members_.acceptor_index(sender).has_value() ||
                                               members_.learner_index(sender).has_value());
  const bool has_data = is_member || in.type == MessageType::kConfiguration;
  return has_data && header.config_epoch > 1 ? kUnnamedFounding : kNoFounding;
}

/// Acceptors are known by their addresses here, because each founding assigns its own ids.
void FoundingFilter::note_acceptor(const Endpoint& address, bool is_foreign, Nanos now) {
  if (std::exchange(epoch_, members_.epoch) != members_.epoch) foreign_ = {};
  AcceptorSet foreign{};
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    const bool is_sender = members_.acceptors[i].endpoint == address;
    if (is_sender) heard_at_[i] = now;
    const bool was_foreign = contains(foreign_, i) && now - heard_at_[i] < kForgetAfter;
    if (is_sender ? is_foreign : was_foreign) foreign = foreign | just(i);
  }
  foreign_ = foreign;
  is_outvoted_ |= size(foreign_) >= members_.majority();
}

}  // namespace annulus::consensus
