#include "consensus/stages/founding_node.h"

#include <utility>

#include "consensus/membership/membership.h"

namespace annulus::consensus {
namespace {

constexpr Nanos kAskFoundersEvery = 10 * kMillisecond;

}  // namespace

FoundingNode::FoundingNode(FoundingNodeOptions options, const Configuration& initial_members,
                           dataplane::Transport& transport, Nanos now)
    : options_(std::move(options)),
      founding_(options_.founding, initial_members, now),
      port_(transport, options_.identity, initial_members, kConfigurationBytesMax) {
  CHECK(options_.identity.node == kNoNode);
}

dataplane::PollResult FoundingNode::poll(Nanos now, std::uint32_t /*budget*/) {
  const std::span<Received> burst = port_.receive(now);
  for (const Received& in : burst) {
    if (in.type == MessageType::kHistoryAsk) on_ask(in, now);
    if (in.type == MessageType::kHistoryAnswer) on_answer(in, now);
  }
  Port::release(burst);
  founding_.tick(now);
  if (now >= ask_at_) {
    ask_at_ = now + kAskFoundersEvery;
    for (const Endpoint& acceptor : options_.acceptors) {
      effects_.send_now(acceptor, MessageType::kHistoryAsk, founding_ask(options_.founding.token));
      port_.send(now, effects_);
    }
  }
  return port_.finish_turn(now, {static_cast<std::uint32_t>(burst.size()), ask_at_});
}

std::optional<Endpoint> FoundingNode::node_with_data(Nanos now) const {
  return now < has_data_until_ ? std::optional(node_with_data_) : std::nullopt;
}

/// An acceptor that bootstraps asks without a token, and gets no answer. It would count this one
/// toward its quorum, which could then never admit this one.
void FoundingNode::on_ask(const Received& in, Nanos now) {
  const auto& ask = message<HistoryAsk>(in.frame);
  if (is_copy_ask(ask)) return;  // It does not say whether the asker has data.
  if (ask.below != raw(kFirstInstance) && ask.below != raw(options_.first)) {
    founding_.on_data(now);
    if (now >= has_data_until_) node_with_data_ = in.from;
    if (in.from == node_with_data_) has_data_until_ = now + options_.founding.quiet_period;
  } else if (const auto answer = founding_.answer(now); answer && is_founding_ask(ask)) {
    effects_.send_now(in.from, MessageType::kHistoryAnswer, *answer);
    port_.send(now, effects_);
  }
}

void FoundingNode::on_answer(const Received& in, Nanos now) {
  if (in.frame.message.size() == sizeof(FoundingAnswer)) {
    return founding_.on_answer(message<FoundingAnswer>(in.frame), now);
  }
  // An acceptor that is starting and has no history still waits for its bootstrap.
  const auto& answer = message<HistoryAnswer>(in.frame);
  if (answer.starting == 0 || answer.below > raw(kFirstInstance)) founding_.on_cluster_exists();
}

}  // namespace annulus::consensus
