#include "node/server/old_level_check.h"

#include <algorithm>
#include <cstdio>
#include <map>
#include <thread>

#include "consensus/stages/level_raise.h"
#include "dataplane/random_epoch.h"
#include "node/assembly/log_file.h"
#include "node/server/reporter/own_status.h"
#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

using consensus::Configuration;

/// Returns the members under which the node has run last or is to run, if their level is not
/// served.
std::optional<Configuration> unserved_members(const NodeContext& context) {
  if (context.config.cluster.mode == Mode::kClientServer) return {};
  Configuration members = context.ring;
  if (context.node.kind == NodeKind::kAcceptor) {
    members = logged_members(context.config.cluster, context.node).value_or(members);
  }
  const bool has_data = members.epoch > 1 || context.founding == consensus::kUnnamedFounding;
  if (!has_data || members.versions.rules().is_served()) return {};
  return members;
}

/// Asks every node in the file which levels it supports, and the acceptors for the members.
class ReleasePoll {
 public:
  ReleasePoll(NodeContext& context, Configuration members, const std::string& own_status)
      : context_(context), members_(std::move(members)) {
    handshake_.publish(own_status);
  }

  void poll(Nanos now) {
    if (now >= ask_at_) ask(now);
    const std::span<consensus::Received> burst = port_.receive(now);
    for (const consensus::Received& in : burst) {
      if (in.type != consensus::MessageType::kConfiguration) continue;
      Configuration told = consensus::decode(in.frame.message, contacts_);
      if (are_different(context_.founding, founding_of(told))) continue;
      has_running_acceptor_ = true;
      if (told.epoch > members_.epoch) members_ = std::move(told);
    }
    consensus::Port::release(burst);
    for (consensus::Heard heard; handshake_.next(heard);) note(heard, now);
    context_.transport->flush(now);
  }

  const Configuration& members() const { return members_; }

  /// Returns null unless a node runs an older release.
  const NodeConfig* older_node() const { return older_; }

  /// Whether the cluster could work with the nodes that are known to run this release, and no
  /// answer is in doubt.
  bool has_quorum(Nanos now) const {
    int acceptors = context_.node.kind == NodeKind::kAcceptor ? 1 : 0;
    for (const auto& [node, answer] : answers_) {
      if (!answer.is_current && now - answer.last_at < kUnnamedReleaseMax / 4) return false;
      acceptors += answer.is_current && node->kind == NodeKind::kAcceptor ? 1 : 0;
    }
    return has_running_acceptor_ || acceptors >= members_.majority();
  }

 private:
  static constexpr Nanos kAskEvery = 20 * kMillisecond;
  /// A node that is starting names no release for a moment. The first releases never do.
  static constexpr Nanos kUnnamedReleaseMax = 2 * kSecond;

  struct Answer {
    Nanos first_at = 0;
    Nanos last_at = 0;
    bool is_current = false;
  };

  void ask(Nanos now) {
    ask_at_ = now + kAskEvery;
    for (const NodeConfig& node : context_.config.cluster.nodes) {
      if (node.address == context_.node.address) continue;
      handshake_.ask(node.address, port_, now);
      if (node.kind != NodeKind::kAcceptor) continue;
      consensus::ConfigurationNews().ask(node.address, now, *effects_);
      port_.send(now, *effects_);
    }
  }

  void note(const consensus::Heard& heard, Nanos now) {
    const std::vector<NodeConfig>& nodes = context_.config.cluster.nodes;
    const auto node = std::ranges::find(nodes, heard.from, &NodeConfig::address);
    if (node == nodes.end() || !heard.answer || heard.unverified) return;
    const auto told = read_status<NodeStatus>(heard.text());
    const bool is_named = told && told->supports;
    Answer& answer = answers_.try_emplace(&*node, Answer{.first_at = now}).first->second;
    answer.last_at = now;
    answer.is_current |= is_named && told->supports->newest.level() >= consensus::kNewestLevel;
    if (!answer.is_current && (is_named || now - answer.first_at >= kUnnamedReleaseMax)) {
      older_ = &*node;
    }
  }

  NodeContext& context_;
  Configuration members_;
  const Configuration contacts_ = client_configuration(context_.config.cluster);
  consensus::VersionHandshake handshake_;
  consensus::Port port_{*context_.transport,
                        {.cluster = context_.config.cluster.id,
                         .epoch = dataplane::random_epoch(),
                         .handshake = &handshake_},
                        contacts_,
                        context_.config.cluster.limits.value_bytes};
  const std::unique_ptr<consensus::Effects> effects_ = std::make_unique<consensus::Effects>();
  std::map<const NodeConfig*, Answer> answers_;
  const NodeConfig* older_ = nullptr;
  bool has_running_acceptor_ = false;
  Nanos ask_at_ = 0;
};

}  // namespace

Result<bool> expect_no_older_node(NodeContext& context) {
  const std::optional<Configuration> members = unserved_members(context);
  if (!members) return true;
  const std::string& name = context.node.name;
  const std::string waits =
      "has data of an earlier release, and waits for a majority of the acceptors before it opens "
      "it";
  const std::string status = candidate_status(context.node, waits);
  context.handshake.publish(status);
  ReleasePoll poll(context, *members, status);
  dataplane::TscClock clock;
  const Nanos begun = clock.now();
  // The members of an older node are awaited too, because they may show that it has been upgraded.
  const Nanos judged_at = begun + consensus::LevelRaise::kPatience;
  for (Nanos now = begun; !poll.members().versions.rules().is_served(); now = clock.now()) {
    if (context.cancelled.load(std::memory_order_relaxed)) return false;
    poll.poll(now);
    if (now >= judged_at && (poll.older_node() != nullptr || poll.has_quorum(now))) break;
    if (now - begun >= 3 * kSecond && !context.waited_for_admission.exchange(true)) {
      std::printf("%s: %s\n", name.c_str(), waits.c_str());
      std::fflush(stdout);
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  // What fails from here on is a failed start, which ends the process.
  context.waited_for_admission.store(false, std::memory_order_relaxed);
  const consensus::Versions& versions = poll.members().versions;
  if (poll.older_node() == nullptr || versions.rules().is_served()) return true;
  return Error{name + " does not start, and has changed nothing, because " +
               poll.older_node()->name + " runs an older release. The cluster " +
               consensus::old_level_advice(versions)};
}

}  // namespace annulus::tools
