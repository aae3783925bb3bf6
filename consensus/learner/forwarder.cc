#include "consensus/learner/forwarder.h"

#include <algorithm>

#include "consensus/membership/partitions.h"

namespace annulus::consensus {
namespace {

/// A replica has at most this many children, so that it sends no more copies of a frame than the
/// coordinator of three acceptors does.
constexpr std::uint32_t kChildrenMax = 2;
constexpr Nanos kAskParentEvery = 50 * kMillisecond;
constexpr Nanos kRequestLasts = 5 * kAskParentEvery;
/// A parent's frames may come this much later than those of a local feed, so that a short pause of
/// one server does not make all replicas below it turn to the coordinator.
constexpr Nanos kForwardingSlack = 50 * kMillisecond;
/// A child is sent nothing while its link holds frames that are older than this, which bounds the
/// queue. The child notices the missing frames and turns to the coordinator.
constexpr Nanos kChildBacklogMax = 100 * kMillisecond;

bool has_several_groups(const Configuration& configuration) {
  PartitionMask group{};
  for (const LearnerMember& each : configuration.learners) {
    if (each.id == kNoNode) continue;
    if (group != PartitionMask{} && each.partitions != group) return true;
    group = each.partitions;
  }
  return false;
}

}  // namespace

/// The roots are the replicas that share a host with an acceptor, because it feeds them. Those on
/// the coordinator's host are left out, since the tree exists to relieve that host.
std::optional<std::uint32_t> forwarding_parent(const Configuration& configuration,
                                               NodeId coordinator, std::uint32_t learner) {
  const auto leader = configuration.acceptor_index(coordinator);
  if (!leader || configuration.dissemination != Dissemination::kFanout ||
      !has_several_groups(configuration)) {
    return {};
  }
  const std::vector<LearnerMember>& learners = configuration.learners;
  const auto shares_host = [&](std::uint32_t replica, const Member& acceptor) {
    return learners[replica].endpoint.address == acceptor.endpoint.address;
  };
  const auto is_beside_acceptor = [&](std::uint32_t replica) {
    return std::ranges::any_of(configuration.acceptors,
                               [&](const Member& each) { return shares_host(replica, each); });
  };
  std::array<std::uint32_t, kLearnersMax> tree{};  // level by level
  std::uint32_t roots = 0;
  for (std::uint32_t i = 0; i < learners.size(); ++i) {
    if (learners[i].id == kNoNode || shares_host(i, configuration.acceptors[*leader])) continue;
    if (is_beside_acceptor(i)) tree[roots++] = i;
  }
  for (std::uint32_t i = 0, children = 0; roots != 0 && i < learners.size(); ++i) {
    if (learners[i].id == kNoNode || is_beside_acceptor(i)) continue;
    if (i == learner) return tree[children / kChildrenMax];
    tree[roots + children++] = i;
  }
  return {};
}

bool Forwarder::accept(Received& in, Nanos now) {
  const Configuration& members = port_.configuration();
  if (!has_asked_ || std::ranges::count(members.learners, in.from, &LearnerMember::endpoint) == 0) {
    return true;
  }
  const auto coordinator = members.acceptor_index(in.sender());
  if (!coordinator) return false;
  in.from = members.acceptors[*coordinator].endpoint;
  watch_.on_frame(in, now + kForwardingSlack);
  return true;
}

/// Each fragment of a proposal is passed on only once. It can arrive twice, because the coordinator
/// also sends it to a replica that is not muted.
bool Forwarder::is_new(const Received& in) {
  // A decision is passed on only if it announces the next heartbeat. Any other one answers a pull,
  // and concerns only this replica.
  if (in.type == MessageType::kDecision) return message<Decision>(in.frame).within_us != 0;
  const auto& proposal = message<Phase2A>(in.frame);
  const Instance instance{proposal.instance.get()};
  const Ballot ballot{proposal.ballot.get()};
  Passed& passed = passed_[raw(instance) % kRememberedProposals];
  if (passed.instance != instance || passed.ballot != ballot) passed = {instance, ballot};
  const std::uint64_t fragment = std::uint64_t{1} << from_wire(proposal.fragment).index;
  return (std::exchange(passed.fragments, passed.fragments | fragment) & fragment) == 0;
}

/// Frames are sent with the priority of replies, whose payload the link copies if it waits.
/// Otherwise the queue of a dead child would hold on to this replica's receive buffers.
void Forwarder::send_to_children(const Received& in, Nanos now) {
  if (!is_new(in)) return;
  const std::span head{reinterpret_cast<const std::byte*>(in.frame.header),
                       sizeof(dataplane::FrameHeader) + in.frame.message.size()};
  const std::vector<LearnerMember>& learners = port_.configuration().learners;
  for (std::size_t i = 0; i < learners.size(); ++i) {
    if (now >= wanted_until_[i]) continue;
    const Endpoint& child = learners[i].endpoint;
    if (port_.transport().link_state(child).holds(now - kChildBacklogMax)) continue;
    dataplane::TxFrame frame{child, head, in.frame.payload, dataplane::Priority::kReply};
    port_.transport().transmit(now, {&frame, 1});
    port_.counters()[PortCounter::kRelayed].add();
  }
}

/// A request counts only if the child has the same configuration, because the trees of two
/// configurations could together form a cycle.
void Forwarder::on_request(const Received& in, Nanos now) {
  const Configuration& members = port_.configuration();
  const auto child = members.learner_index(in.sender());
  if (!child || in.sender() == kNoNode || in.frame.header->config_epoch != members.epoch) return;
  any_wanted_until_ = wanted_until_[*child] = now + kRequestLasts;
}

void Forwarder::on_configuration() {
  wanted_until_ = {};
  ask_at_ = 0;
}

Nanos Forwarder::tick(NodeId coordinator, std::uint64_t values_repaired, Nanos now,
                      Effects& effects) {
  if (has_asked_) watch_.update(false, values_repaired, now);
  if (now >= ask_at_) {
    ask_at_ = now + kAskParentEvery;
    const Configuration& members = port_.configuration();
    if (const auto parent = forwarding_parent(members, coordinator, self_)) {
      const Endpoint& to = members.learners[*parent].endpoint;
      effects.send_now(to, MessageType::kLearnerStatus, LearnerStatus{}).is_datagram = true;
      has_asked_ = true;
    }
  }
  if (!has_asked_) return kNever;
  return is_supplied() ? std::min(ask_at_, now + FeedWatch::kSlack) : ask_at_;
}

}  // namespace annulus::consensus
