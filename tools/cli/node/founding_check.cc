#include "tools/cli/node/founding_check.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "consensus/wire/check_messages.h"
#include "dataplane/random_epoch.h"

namespace annulus::tools {
namespace {

constexpr Nanos kAskForHistoryEvery = 5 * kMillisecond;
constexpr Nanos kQuorumExpectedWithin = 500 * kMillisecond;
/// A quorum waits for the other nodes, because one of them may know better. It waits longer with
/// logs, since an acceptor that misses the founding then has to be admitted.
constexpr Nanos kWaitForRestInMemory = 100 * kMillisecond;
constexpr Nanos kWaitForRestWithLogs = kSecond;
constexpr int kBurstsPerCheck = 8;

}  // namespace

FoundingCheck::FoundingCheck(NodeContext& context)
    : context_(context),
      has_log_(context.config.cluster.durability == Durability::kDisk),
      port_(*context.transport,
            {.cluster = context.config.cluster.id,
             .node = context.node.id,
             .epoch = dataplane::random_epoch(),
             .handshake = &context.handshake},
            context.ring, context.config.cluster.limits.value_bytes) {}

FoundingCheck::Verdict FoundingCheck::poll() {
  const Nanos now = clock_.now();
  if (has_log_ && now >= ask_at_) ask(now);
  for (int i = 0; i < kBurstsPerCheck; ++i) {
    const std::span<consensus::Received> burst = port_.receive(now);
    for (const consensus::Received& in : burst) take(in, now);
    consensus::Port::release(burst);
    context_.peers.hear();
  }
  context_.transport->flush(now);
  return judge(now);
}

/// Acceptors that have joined later are asked too, because they may be the only ones that run.
void FoundingCheck::ask(Nanos now) {
  ask_at_ = now + kAskForHistoryEvery;
  for (const NodeConfig& node : context_.config.cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor || node.address == context_.node.address) continue;
    effects_.send_now(node.address, consensus::MessageType::kHistoryAsk,
                      consensus::HistoryAsk{.below = raw(consensus::kFirstInstance)});
    port_.send(now, effects_);
  }
}

void FoundingCheck::take(const consensus::Received& in, Nanos now) {
  const std::uint64_t first = raw(consensus::kFirstInstance);
  if (in.type == consensus::MessageType::kHistoryAsk) {
    // A node with a history would take the answer as evidence that its own files are wrong.
    if (consensus::message<consensus::HistoryAsk>(in.frame).below != first) {
      return note_data_at(in.from);
    }
    const consensus::HistoryAnswer empty{.asked_below = first,
                                         .below = first,
                                         .accepted_below = first,
                                         .complete = 1,
                                         .starting = 1};
    effects_.send_now(in.from, consensus::MessageType::kHistoryAnswer, empty);
    port_.send(now, effects_);
  } else if (in.type == consensus::MessageType::kHistoryAnswer) {
    const auto& answer = consensus::message<consensus::HistoryAnswer>(in.frame);
    if (answer.accepted_below > first || answer.below > first ||
        in.frame.header->config_epoch > 1) {
      has_met_history_ = true;
    } else if (answer.complete != 0 && context_.ring.acceptor_index(in.sender())) {
      empty_logs_.insert(in.sender());
    }
  }
}

void FoundingCheck::note_data_at(const dataplane::Endpoint& address) {
  if (std::exchange(has_heard_of_data_, true)) return;
  std::printf(
      "%s: the node at %s has data, so no cluster is created unless all acceptors are empty\n",
      context_.node.name.c_str(), dataplane::to_string(address).c_str());
}

FoundingCheck::Verdict FoundingCheck::judge(Nanos now) {
  const consensus::Configuration& ring = context_.ring;
  const Peers& peers = context_.peers;
  if (has_log_ ? has_met_history_ : peers.remember()) return Verdict::kJoin;
  const std::size_t acceptors = 1 + (has_log_ ? empty_logs_.size() : peers.answered(true));
  // If a replica has data, an acceptor that has not answered may have the log that belongs to it.
  const std::size_t needed =
      has_heard_of_data_ ? ring.acceptors.size() : static_cast<std::size_t>(ring.majority());
  if (acceptors < needed) {
    return now - begun_at_ < kQuorumExpectedWithin ? Verdict::kPending : Verdict::kNoQuorum;
  }
  quorum_at_ = std::min(quorum_at_, now);
  const bool have_all_answered =
      has_log_ ? acceptors == context_.config.cluster.count(NodeKind::kAcceptor)
               : 1 + peers.answered(false) == ring.acceptors.size() + ring.learners.size();
  const Nanos wait = has_log_ ? kWaitForRestWithLogs : kWaitForRestInMemory;
  return have_all_answered || now - quorum_at_ >= wait ? Verdict::kFound : Verdict::kPending;
}

}  // namespace annulus::tools
