#include "node/server/node_runner.h"

#include <cstdio>
#include <set>
#include <system_error>

#include "dataplane/dpdk/dpdk.h"
#include "dataplane/quoting.h"
#include "dataplane/threads.h"
#include "node/assembly/member_addresses.h"
#include "node/config/initial_members.h"
#include "node/config/program_name.h"
#include "node/server/members_answer.h"
#include "node/server/node_members.h"
#include "node/server/process/exit_status.h"
#include "node/server/process/signals.h"
#include "node/server/state_answer.h"

namespace annulus::tools {
namespace {

using std::chrono::milliseconds;

constexpr milliseconds kStepUntilReady{2};
constexpr milliseconds kStepWhileServing{200};
/// Long enough for the status to be renewed in between.
constexpr milliseconds kStepWhileStopping{50};
constexpr milliseconds kLeavingTakes{2'000};
/// Less than a service manager waits.
constexpr milliseconds kGivingTakesMax{60'000};
/// Neither a client that does not read its replies nor a hung disk may keep a node from stopping.
constexpr milliseconds kDrainingTakesMax{10'000};
/// That time begins anew so often while a replica writes images.
constexpr milliseconds kDrainProgressEvery{2'000};

/// What the operator should know of how the node runs.
void print_start(const NodeContext& context) {
  const NodeConfig& node = context.node;
  const Config& config = context.config;
  const bool bootstrap = context.flags.bootstrap;
  const char* name = node.name.c_str();
  std::printf("%s: %s %u of cluster %016llx at %s, transport %s, mode %s, durability %s\n",
              node.name.c_str(), to_string(node.kind), consensus::raw(node.id),
              static_cast<unsigned long long>(config.cluster.id),
              dataplane::to_string(node.address).c_str(), to_string(config.cluster.transport),
              to_string(config.cluster.mode), to_string(config.cluster.durability));
  const bool memory = config.cluster.durability == Durability::kMemory;
  if (node.kind == NodeKind::kAcceptor && memory && !bootstrap && !node.joins) {
    std::printf(
        "%s: starts without --bootstrap and has no votes in memory, so it asks the other acceptors "
        "to admit it again%s\n",
        name,
        context.flags.automatic ? "; --auto creates a cluster only with durability disk" : "");
  }
  if (node.kind == NodeKind::kAcceptor && bootstrap && !context.flags.automatic) {
    std::printf("%s: creates the cluster%s, unless it exists already; leave out %s from now on\n",
                name, context.flags.restore.empty() ? ", empty" : " from a backup",
                context.flags.restore.empty() ? "--bootstrap" : "--restore");
    if (has_joiners(config.cluster)) {
      std::printf(
          "%s: nodes with joins = true are not part of the new cluster; it begins with %u of the "
          "acceptors\n",
          name, count_initial_members(config.cluster, NodeKind::kAcceptor));
    }
  }
  std::printf("telemetry %s\n", telemetry_path(config.process.runtime, node.name).c_str());
}

/// How one that was taken out comes again.
void tell_way_back(const Config& config, const NodeConfig& node) {
  const bool replica = node.kind == NodeKind::kReplica;
  const bool disk = config.cluster.durability == Durability::kDisk;
  const ServerConfig* const server = config.cluster.server_of(node.name);
  if (server != nullptr && !server->host.empty()) {
    std::printf("%s: to add its server again, see \"Removing a server\" in the manual\n",
                node.name.c_str());
    return;
  }
  const std::string start = server != nullptr ? "restart " + server->name : "start it again";
  std::printf("%s: to add it again, %s%s%s, and then: %s cluster add %s --config %s\n",
              node.name.c_str(), replica && !node.joins ? "set joins = true in its table, " : "",
              start.c_str(), disk && !replica ? " with --join" : "", program_name().c_str(),
              node.name.c_str(), shell_path(config.path).c_str());
  std::fflush(stdout);
}

/// Whoever waits to be admitted, and cannot be, says so once.
void tell_in_vain(const NodeConfig& node, const consensus::AcceptorNode* acceptor, bool memory,
                  bool& told) {
  const bool in_vain = acceptor != nullptr && acceptor->majority_lost() &&
                       acceptor->standing() == consensus::Standing::kJoining;
  if (in_vain == std::exchange(told, in_vain) || !in_vain) return;
  print_error(node.name +
              ": cannot be admitted: too many acceptors have lost their votes, so nothing can be "
              "decided. " +
              (memory
                   ? "With durability memory the cluster's data is gone, unless a replica is still "
                     "running; then save it with `backup --without-quorum`. "
                   : "Start them with their own, current logs, and never with old copies. If these "
                     "are lost, continue from the remaining ones with `cluster recover`. ") +
              "To start over, stop all nodes and start the acceptors with --bootstrap");
}

/// Removes all of a node from the registry, and waits until nobody reads it any more.
void remove_counters(dataplane::Registry& registry, const Config& config, const std::string& node) {
  std::set<std::string> labels = {node};
  for (const dataplane::Registry::Group& group : registry.groups()) {
    if (node_of_label(group.node) == node) labels.insert(group.node);
  }
  for (const std::string& label : labels) registry.remove(label);
  if (config.cluster.transport != TransportKind::kDpdk) return;
  (void)dataplane::serve_registry_on_telemetry(registry);  // only its first call can fail
}

ServiceRecords find_combination_records(const Services& services) {
  ServiceRecords records;
  for (const auto& service : services) {
    if (service == nullptr || service->owned() == nullptr) continue;
    if (auto* const record = service->owned()->combination_observer())
      records[service->name()] = record;
  }
  return records;
}

}  // namespace

NodeRunner::NodeRunner(std::unique_ptr<NodeContext> context, const SharedByNodes& shared)
    : shared_(shared),
      name_(context->node.name),
      kind_(context->node.kind),
      context_(std::move(context)) {
  begin_start();
}

void NodeRunner::begin_start() {
  phase_ = Phase::kStarting;
  // Whoever makes services need not expect to be called by several threads at once.
  Services services;
  if (kind_ == NodeKind::kReplica) services = service_factory(context_->config.cluster.services)();
  combinations_ = find_combination_records(services);
  try {
    start_ = std::async(std::launch::async, start_node, std::ref(*context_), std::move(services));
  } catch (const std::system_error& refusal) {
    std::promise<Result<std::unique_ptr<Node>>> failure;
    failure.set_value(dataplane::thread_refused("to open " + name_, refusal.code().value()));
    start_ = failure.get_future();
  }
}

NodeRunner::~NodeRunner() { CHECK(phase_ == Phase::kEnded); }

milliseconds NodeRunner::next_step_in() const {
  if (phase_ == Phase::kStopping && kind_ == NodeKind::kReplica) return kStepWhileStopping;
  if (phase_ == Phase::kStopping || phase_ == Phase::kFounding) return kStepUntilReady;
  return ready() || phase_ == Phase::kEnded ? kStepWhileServing : kStepUntilReady;
}

bool NodeRunner::started() const {
  if (phase_ != Phase::kStarting) return readiness_ && readiness_->started();
  return context_->waited_for_admission.load(std::memory_order_relaxed);
}

void NodeRunner::step() {
  switch (phase_) {
    case Phase::kStarting:
      if (start_.wait_for(milliseconds(0)) == std::future_status::ready) finish_start();
      break;
    case Phase::kFounding:
      check_founding();
      break;
    case Phase::kServing:
      watch();
      break;
    case Phase::kLeaving:
      if (context_->cancelled || Clock::now() - phase_began_ >= kLeavingTakes) leave();
      break;
    case Phase::kStopping:
      kind_ == NodeKind::kReplica ? finish_giving() : finish_draining();
      break;
    case Phase::kEnded:
      break;
  }
}

void NodeRunner::stop() {
  if (phase_ == Phase::kEnded) return;
  context_->cancelled.store(true, std::memory_order_relaxed);
  if (phase_ != Phase::kServing) return;
  phase_ = Phase::kStopping;
  phase_began_ = drain_progressed_at_ = Clock::now();
  note_standby_members(*context_, *node_);
  node_->begin_stop();
}

void NodeRunner::set_beside_master(bool is_beside_master) {
  using consensus::Preference;
  if (phase_ != Phase::kServing || kind_ != NodeKind::kAcceptor) return;
  const Preference unnamed = is_beside_master ? Preference::kMaster : Preference::kNone;
  const bool is_named = context_->config.cluster.prefers(context_->node);
  node_->acceptor()->handover().set_preference(is_named ? Preference::kNamed : unnamed);
}

void NodeRunner::finish_start() {
  const bool has_fallen_back = context_->start_from != recovery::StartFrom::kBestRoot;
  context_->start_from = recovery::StartFrom::kBestRoot;
  failed_to_start_ =
      !has_fallen_back && !context_->waited_for_admission.load(std::memory_order_relaxed);
  Result<std::unique_ptr<Node>> made = start_.get();
  if (!made) return end(made.error());
  node_ = std::move(made).value();
  if (context_->cancelled) return end({});
  node_->add_counters(shared_.registry);
  if (Status watched = node_->start_watching(shared_.registry); !watched) return end(watched);
  status_.emplace(context_->config, context_->node, *node_, shared_.registry, context_->peers,
                  context_->handshake);
  if (Status opened = open_telemetry(); !opened) return end(opened);
  failed_to_start_ = false;
  if (node_->standing() == consensus::Standing::kRemoved) {
    tell_standing(name_, node_->standing(), standing_);
  }
  standing_ = node_->standing();
  status_->renew();
  print_start(*context_);
  readiness_.emplace(name_, kind_, context_->peers, *status_);
  if (!context_->needs_founding_check) return serve();
  founding_ = std::make_unique<BootstrapStart>(*context_, node_->acceptor()->identity().epoch);
  phase_ = Phase::kFounding;
}

void NodeRunner::check_founding() {
  if (context_->cancelled) return end({});
  status_->renew();
  switch (founding_->poll()) {
    case consensus::FoundingCheck::Verdict::kPending:
      return;
    case consensus::FoundingCheck::Verdict::kNoQuorum:
      // Whoever starts the acceptors one after another must not be held up by the first.
      return readiness_->look();
    case consensus::FoundingCheck::Verdict::kFound:
      founding_.reset();
      return serve();
    case consensus::FoundingCheck::Verdict::kJoin:
      close_node();
      if (Status prepared = prepare_to_join(*context_); !prepared) return end(prepared);
      return begin_start();
  }
}

void NodeRunner::serve() {
  if (!combinations_.empty()) {
    combination_keeper_.emplace(context_->node, combinations_, context_->handshake.report());
  }
  context_->handshake.serve();
  shared_.cores.attach(*node_);
  phase_ = Phase::kServing;
}

Status NodeRunner::open_telemetry() {
  TelemetryServer::Answers answers;
  answers[kChallengePath] = [this](const std::string&) { return shared_.guard.challenge(); };
  if (statemachine::Engine* const worker = node_->worker(); worker != nullptr) {
    answers["/state"] = StateAnswer(*worker);
  }
  if (consensus::AcceptorNode* const acceptor = node_->acceptor(); acceptor != nullptr) {
    answers["/members"] = MembersAnswer(*acceptor, context_->ring, shared_.guard);
  }
  answers["/peers"] = [this](const std::string& query) { return context_->peers(query); };
  answers["/settings"] = [this](const std::string&) { return context_->peers.required_settings(); };
  answers["/status"] = [this](const std::string&) { return status_->text(); };
  return shared_.telemetry.add_socket(name_, std::move(answers));
}

void NodeRunner::watch() {
  Peers& peers = context_->peers;
  peers.hear();
  if (Status same = peers.expect_same_settings(); !same) return end(same);
  const bool memory = context_->config.cluster.durability == Durability::kMemory;
  if (node_->standing() == consensus::Standing::kRemoved) return on_removed();
  status_->renew();
  readiness_->look();
  if (kind_ == NodeKind::kAcceptor) note_founding(*context_, *node_->acceptor());
  note_standby_members(*context_, *node_);
  if (combination_keeper_) combination_keeper_->step();
  // A removal that happens just now is reported in the next step.
  if (const auto standing = node_->standing(); standing != consensus::Standing::kRemoved) {
    admitted_ |= standing_ == consensus::Standing::kJoining && standing != standing_;
    tell_standing(name_, standing, standing_);
  }
  tell_in_vain(context_->node, node_->acceptor(), memory, told_in_vain_);
  if (context_->flags.bootstrap && memory && peers.remember()) {
    end(Error{name_ + " has stopped: it took part in the cluster before, and lost its votes with "
                      "its memory. Start it without --bootstrap, which is only for creating a "
                      "cluster, and the other acceptors will admit it again"});
  } else if (node_->failed()) {
    end(Error{name_ + " has stopped; the error above says why"});
  } else if (kind_ == NodeKind::kAcceptor &&
             node_->acceptor()->copy_check().verdict() == consensus::CopyCheck::Verdict::kJoin) {
    close_node();
    if (Status prepared = prepare_to_replace_copy(*context_); !prepared) return end(prepared);
    begin_start();
  } else if (const std::optional<recovery::StartFrom> start = node_->fallback()) {
    context_->start_from = *start;
    close_node();
    begin_start();
  } else if (node_->has_outlived_cluster()) {
    std::printf(
        "%s: its cluster has been founded anew, so it closes its connections and starts again\n",
        name_.c_str());
    close_node();
    begin_start();
  }
}

/// A replica also stops if the members list it in another place than the file did, which they do
/// once the table of an earlier replica has been deleted.
void NodeRunner::on_removed() {
  if (kind_ == NodeKind::kReplica) {
    shared_.cores.detach(name_);
    if (take_replica_place(*context_, *node_->members())) {
      std::printf(
          "%s: the members have changed since the cluster was created; it starts again with the "
          "present ones\n",
          name_.c_str());
      close_node();
      return begin_start();
    }
    // A member with a wrong address must not be advised to join again.
    if (warn_if_misplaced(context_->node, *node_->members())) return leave();
  }
  tell_standing(name_, consensus::Standing::kRemoved, standing_);
  if (kind_ != NodeKind::kAcceptor || !will_rejoin(*context_, *node_->acceptor())) {
    tell_way_back(context_->config, context_->node);
  }
  if (kind_ != NodeKind::kAcceptor) return leave();
  phase_ = Phase::kLeaving;
  phase_began_ = Clock::now();
}

void NodeRunner::leave() {
  if (kind_ == NodeKind::kAcceptor && !context_->cancelled &&
      will_rejoin(*context_, *node_->acceptor())) {
    close_node();
    prepare_to_rejoin(*context_);
    return begin_start();
  }
  // A replica starts in a later epoch only if the cluster has just given it its place.
  const bool placed = kind_ == NodeKind::kReplica && context_->ring.epoch > 1;
  if (placed || admitted_ || context_->peers.confirmed_member()) return end({});
  removed_before_start_ = true;
  end(Error{
      name_ + " is not a member: the cluster has no " + to_string(kind_) + " with its id at " +
      dataplane::to_string(context_->node.address) +
      ". If it was removed or replaced, do not start it any more; otherwise check its table in " +
      context_->config.path + " against `" + program_name() + " cluster status`"});
}

void NodeRunner::finish_draining() {
  const Clock::time_point now = Clock::now();
  const std::uint64_t progress = node_->drain_progress();
  if (progress != drain_progress_ && now - drain_progressed_at_ >= kDrainProgressEvery) {
    drain_progress_ = progress;
    drain_progressed_at_ = now;
    extend_manager_timeout();
    if (!std::exchange(told_imaging_, true)) {
      std::printf("%s: stops once it has written images of your services\n", name_.c_str());
    }
  }
  if (node_->is_drained()) return end({});
  if (now - drain_progressed_at_ < kDrainingTakesMax) return;
  if (kind_ == NodeKind::kReplica) {
    std::printf(
        "%s: stops before its checkpoint is complete, so start this build again before you start "
        "an edited one\n",
        name_.c_str());
  }
  end({});
}

/// A replica that is to stop may be the last with the state that another one is fetching.
void NodeRunner::finish_giving() {
  const Clock::duration waited = Clock::now() - phase_began_;
  if (waited < kStepWhileStopping) return;
  status_->renew();
  if (!status_->gives_state() || waited >= kGivingTakesMax) return finish_draining();
  drain_progressed_at_ = Clock::now();  // No image begins while the state is being read.
  if (std::exchange(told_giving_, true)) return;
  std::printf("%s: stops once another replica has fetched its state, in a minute at most\n",
              name_.c_str());
}

void NodeRunner::close_node() {
  shared_.cores.detach(name_);
  shared_.telemetry.remove_socket(name_);
  remove_counters(shared_.registry, context_->config, name_);
  founding_.reset();
  readiness_.reset();
  status_.reset();
  combination_keeper_.reset();
  node_.reset();
  if (phase_ != Phase::kEnded) shared_.cores.restore_counters(shared_.registry, name_);
}

/// Frees the node's memory, files and UDP port at once, since the process may run on for long.
void NodeRunner::end(Status outcome) {
  phase_ = Phase::kEnded;
  close_node();
  // Alerts must still see a node that has failed.
  if (!outcome) shared_.registry.add({name_, "cluster", "serves", [] { return std::uint64_t{0}; }});
  context_.reset();
  outcome_ = std::move(outcome);
}

}  // namespace annulus::tools
