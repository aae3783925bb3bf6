#include "consensus/stages/founding_check_node.h"

#include <span>
#include <utility>

namespace annulus::consensus {
namespace {

constexpr Nanos kAskForHistoryEvery = 5 * kMillisecond;

}  // namespace

FoundingCheckNode::FoundingCheckNode(FoundingCheckNodeOptions options,
                                     const Configuration& initial_members,
                                     dataplane::Transport& transport, Nanos now)
    : options_(std::move(options)),
      check_({.has_log = options_.has_log,
              .acceptors_listed = static_cast<std::uint32_t>(options_.acceptors.size() + 1)},
             initial_members, now),
      port_(transport, options_.identity, initial_members, options_.value_bytes_max) {}

dataplane::PollResult FoundingCheckNode::poll(Nanos now, std::uint32_t /*budget*/) {
  if (now >= ask_at_) {
    ask_at_ = now + kAskForHistoryEvery;
    for (const Endpoint& acceptor : options_.acceptors) {
      if (!options_.has_log) break;
      effects_.send_now(acceptor, MessageType::kHistoryAsk,
                        HistoryAsk{.below = raw(kFirstInstance)});
      port_.send(now, effects_);
    }
  }
  const std::span<Received> burst = port_.receive(now);
  for (const Received& in : burst) {
    if (in.type == MessageType::kHistoryAsk) on_ask(in, now);
    if (in.type != MessageType::kHistoryAnswer) continue;
    check_.on_answer(in.sender(), in.frame.header->config_epoch, message<HistoryAnswer>(in.frame));
  }
  Port::release(burst);
  check_.tick(now);
  return port_.finish_turn(now, {static_cast<std::uint32_t>(burst.size()), ask_at_});
}

void FoundingCheckNode::on_ask(const Received& in, Nanos now) {
  // This question does not say whether the asker has data.
  if (is_copy_ask(message<HistoryAsk>(in.frame))) return;
  const std::uint64_t first = raw(kFirstInstance);
  // A node with a history would take the answer as evidence that its own files are wrong.
  if (message<HistoryAsk>(in.frame).below != first) {
    if (!node_with_data_) node_with_data_ = in.from;
    return check_.on_data();
  }
  const HistoryAnswer empty{
      .asked_below = first, .below = first, .accepted_below = first, .complete = 1, .starting = 1};
  effects_.send_now(in.from, MessageType::kHistoryAnswer, empty);
  port_.send(now, effects_);
}

}  // namespace annulus::consensus
