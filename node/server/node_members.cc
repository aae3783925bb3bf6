#include "node/server/node_members.h"

#include <algorithm>
#include <optional>
#include <set>
#include <thread>

#include "consensus/membership/membership.h"
#include "consensus/wire/founding_filter.h"
#include "dataplane/random_epoch.h"
#include "node/assembly/log_file.h"
#include "node/assembly/member_addresses.h"
#include "node/config/initial_members.h"

namespace annulus::tools {
namespace {

using consensus::Configuration;

/// A replica that gets no answer starts by the file, and again if its place turns out to be another
/// one. It waits longer if the file shows that the members have changed.
constexpr Nanos kReplicaWaits = 20 * kMillisecond;
constexpr Nanos kReplicaWaitsAfterChange = 250 * kMillisecond;
/// An acceptor that has to ask cannot start without an answer. The others may be starting, too.
constexpr Nanos kAcceptorWaits = 10 * kSecond;
constexpr Nanos kAskMembersEvery = 5 * kMillisecond;
/// Every start after a power cut takes this much longer.
constexpr Nanos kFoundingWaits = 30 * kMillisecond;
constexpr Nanos kWaitsAfterOtherFounding = 500 * kMillisecond;

struct MembersHeard {
  /// The first answer of an acceptor whose founding may be that of the node's data.
  std::optional<Configuration> members;
  bool is_outvoted = false;  // Most acceptors in the file run another founding.
};

MembersHeard ask_acceptors(NodeContext& context, Nanos patience) {
  const ClusterConfig& cluster = context.config.cluster;
  const Configuration contacts = client_configuration(cluster);
  consensus::Port port(*context.transport,
                       {.cluster = cluster.id, .epoch = dataplane::random_epoch()}, contacts,
                       cluster.limits.value_bytes);
  const auto effects = std::make_unique<consensus::Effects>();
  dataplane::TscClock clock;
  std::optional<Configuration> answer;
  std::set<dataplane::Endpoint> foreign;
  const auto is_outvoted = [&] { return std::ssize(foreign) >= contacts.majority(); };
  const Nanos begun = clock.now();
  for (Nanos ask_at = 0; !answer && !is_outvoted() && !context.cancelled;) {
    const Nanos now = clock.now();
    if (now - begun >= std::max(patience, foreign.empty() ? 0 : kWaitsAfterOtherFounding)) break;
    if (now >= ask_at) {
      ask_at = now + kAskMembersEvery;
      for (const consensus::Member& each : contacts.acceptors) {
        if (each.endpoint == context.node.address) continue;
        consensus::ConfigurationNews().ask(each.endpoint, now, *effects);
        port.send(now, *effects);
      }
    }
    context.transport->flush(now);
    std::this_thread::sleep_for(std::chrono::microseconds(200));
    const std::span<consensus::Received> burst = port.receive(clock.now());
    for (const consensus::Received& in : burst) {
      if (in.type != consensus::MessageType::kConfiguration) continue;
      Configuration told = consensus::decode(in.frame.message, contacts);
      if (are_different(context.founding, founding_of(told))) {
        foreign.insert(in.from);
      } else if (!answer || told.epoch > answer->epoch) {
        answer = std::move(told);
      }
    }
    consensus::Port::release(burst);
  }
  return {std::move(answer), is_outvoted()};
}

std::optional<Configuration> ask_for_members(NodeContext& context, Nanos patience) {
  return ask_acceptors(context, patience).members;
}

void choose_for_replica(NodeContext& context) {
  const ClusterConfig& cluster = context.config.cluster;
  if (context.ring.epoch > 1) return;  // it is being started again with what it has learned
  if (context.node.joins) return;      // it waits for its place anyway
  if (!check_initial_members(cluster)) context.ring = client_configuration(cluster);
  const auto members =
      ask_for_members(context, has_joiners(cluster) ? kReplicaWaitsAfterChange : kReplicaWaits);
  if (members) take_replica_place(context, *members);
}

/// These are only contacts, from which it learns the members. The file's stay among them, because
/// all addresses may have been changed.
void choose_for_standby(NodeContext& context) {
  auto contacts = remembered_acceptors(context.config.cluster, context.node);
  for (const consensus::Member& each : context.ring.acceptors) {
    if (std::ranges::contains(contacts, each.endpoint, &consensus::Member::endpoint)) continue;
    contacts.push_back(each);
  }
  contacts.resize(std::min<std::size_t>(contacts.size(), consensus::kAcceptorsMax));
  context.ring.acceptors = std::move(contacts);
}

void choose_for_acceptor(NodeContext& context) {
  if (context.flags.bootstrap) return;
  const ClusterConfig& cluster = context.config.cluster;
  const std::optional<recovery::Superblock> log = read_superblock(context.node);
  if (!log || log->incarnation != 0) {
    // It asks to be admitted, and the initial members may all be gone. A log that knows more
    // overrides this.
    if (count_initial_members(cluster, NodeKind::kAcceptor) < cluster.count(NodeKind::kAcceptor)) {
      context.ring = client_configuration(cluster);
    }
    // Greetings list the addresses of initial members only, so they would not show this mistake.
    if (log && log->configuration_bytes != 0 && context.node.joins) {
      const auto members = ask_for_members(context, kReplicaWaitsAfterChange);
      if (members) warn_if_misplaced(context.node, *members);
    }
    return;
  }
  if (log->configuration_bytes != 0 || log->members == initial_members_hash(context.ring)) return;
  // This initial member has been down since before the first change, and the file does not list the
  // other initial members any more. It stays in epoch 1, and learns the changes from the order as
  // usual. The present acceptors stand in for the initial members meanwhile. Those of them that are
  // still in epoch 1 can decide nothing: they are a minority, because a majority has acted on each
  // change but the last, and a change concerns one member.
  const auto members = ask_for_members(context, kAcceptorWaits);
  if (!members || members->epoch == 1) return;  // opening the log reports the difference
  context.ring.acceptors = members->acceptors;
  context.ring.learners = members->learners;
  context.initial_members_unknown = true;
}

}  // namespace

Status expect_same_founding(NodeContext& context) {
  if (context.founding == consensus::kNoFounding ||
      context.config.cluster.mode == Mode::kClientServer ||
      !ask_acceptors(context, kFoundingWaits).is_outvoted) {
    return {};
  }
  return Error{context.node.name + " does not start, because " + consensus::kOtherFounding};
}

void choose_members(NodeContext& context) {
  if (context.config.cluster.mode == Mode::kClientServer) return;
  if (context.node.standby) return choose_for_standby(context);
  if (context.node.kind == NodeKind::kReplica) choose_for_replica(context);
  if (context.node.kind == NodeKind::kAcceptor) choose_for_acceptor(context);
}

void note_standby_members(const NodeContext& context, const Node& node) {
  if (!context.node.standby) return;
  const std::vector<std::byte> members = node.learner()->board().read();
  if (members.empty()) return;
  // The next call tries again, and a disk that takes no writes is reported for the checkpoint.
  (void)remember_acceptors(context.config.cluster, context.node, consensus::decode(members, {}));
}

bool take_replica_place(NodeContext& context, const Configuration& members) {
  const auto own = std::ranges::find_if(members.learners, [&](const auto& each) {
    return each.id != consensus::kNoNode && each.endpoint == context.node.address;
  });
  if (own == members.learners.end() || members.epoch <= std::max(context.ring.epoch, 1U)) {
    return false;
  }
  context.ring = members;
  context.node.id = own->id;
  return true;
}

}  // namespace annulus::tools
