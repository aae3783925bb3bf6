#include "consensus/stages/level_raise.h"

#include <algorithm>

namespace annulus::consensus {

/// Those who have answered are asked again, since they may go back to the old release meanwhile.
void LevelRaise::advance(Nanos now, Effects& effects) {
  if (ask_at_ == kNever) {
    answered_.clear();
  } else if (now < ask_at_) {
    return;
  }
  // A node that stood still has given the others no time to answer.
  if (ask_at_ == kNever || now - ask_at_ > kPatience / 2) patient_until_ = now + kPatience;
  ask_at_ = now + kAskEvery;
  bool have_all_answered = true;
  const auto ask = [&](const auto& member) {
    if (member.id == kNoNode || member.id == identity_.node) return;
    have_all_answered &= std::ranges::count(answered_, member.id) != 0;
    effects.send_now(member.endpoint, MessageType::kSupportAsk,
                     SupportAsk{identity_.epoch, kQuestion});
  };
  std::ranges::for_each(members_.acceptors, ask);
  std::ranges::for_each(members_.learners, ask);
  if (!older_member_ && (have_all_answered || now >= patient_until_)) {
    coordinator_.intake().raise_to_least_versions(now);
  }
}

bool LevelRaise::on_frame(const Received& in, Nanos /*now*/, Effects& /*effects*/) {
  if (in.type != MessageType::kSupportAnswer) return false;
  const auto& answer = message<SupportAnswer>(in.frame);
  if (answer.ask.question != kQuestion) return false;
  // A member with later members may know of an upgrade that lets it run beside this release.
  if (answer.ask.epoch != identity_.epoch || in.frame.header->config_epoch > members_.epoch) {
    return true;
  }
  if (from_wire(answer.newest).level() < kNewestLevel) older_member_ = in.from;
  if (std::ranges::count(answered_, in.sender()) == 0) answered_.push_back(in.sender());
  return true;
}

}  // namespace annulus::consensus
