#include "tests/sim/cluster/cluster.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace annulus::sim {

namespace {

void set_links(World& world, const ClusterPlan& plan, Rng& rng) {
  const std::uint32_t ends = world.network().ends();
  std::vector<LinkQuality> base(ends * ends, plan.base);
  for (LinkQuality& link : base) {
    // Some links are always worse than others, and not the same in both directions.
    if (rng.chance(100'000)) link.slow = static_cast<std::uint32_t>(rng.between(2, 8));
  }
  world.set_base(std::move(base));
}

}  // namespace

Cluster::Cluster(World& world, const ClusterPlan& plan, const LoadPlan& load, Rng rng)
    : world_(world),
      plan_(plan),
      hosts_(world, plan_, load, rng),
      machines_(hosts_.machines()),
      operator_(world, plan_, hosts_),
      faults_(world, plan_, hosts_, operator_),
      checks_(world, plan_, hosts_) {
  if (plan.has_next_release())
    world.add_stage(&hosts_.upgrade(), hosts_.layout().nodes + 1, kNoEnd);
  if (plan.changes_tag_rules) tag_operator_ = std::make_unique<TagOperator>(world, plan_, hosts_);
  if (plan.has_gateways) gateways_ = std::make_unique<Gateways>(world, plan_, hosts_);
  set_links(world, plan, hosts_.rng());
}

void Cluster::restart_all() {
  faults_.disarm();
  hosts_.heal();
  if (gateways_ != nullptr) gateways_->end();
}

void Cluster::end_load_after(std::uint32_t commands) {
  for (ClientMachine& machine : machines_.clients) machine.client->end_after(commands);
}

bool Cluster::clients_done() const {
  if (gateways_ != nullptr && !gateways_->ledger().is_complete()) return false;
  const auto done = [](const auto& machine) { return machine.crashed || machine.client->done(); };
  return std::all_of(machines_.clients.begin(), machines_.clients.end(), done) &&
         std::all_of(machines_.raw_clients.begin(), machines_.raw_clients.end(), done);
}

bool Cluster::caught_up() const {
  // Every learner must deliver what a learner delivered before it crashed.
  consensus::Instance top{hosts_.deliveries().order().size()};
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    const LearnerMachine& machine = machines_.learners[i];
    top = std::max(top, machine.node->learner().delivered_below());
    top = std::max(top, machine.node->learner().decided_below());
    if (machine.crashed || machines_.is_left_behind(i)) continue;
    if (machine.deliveries->size() != 0 || machine.tapped->size() != 0) return false;
    if (!machine.holds_state()) return false;
  }
  if (!operator_.is_settled() || !hosts_.upgrade().is_settled()) return false;
  if (!tag_changes_done()) return false;
  // Every running member must be healthy, unless its log is too full to take what it lacks.
  const consensus::Configuration& newest = machines_.members();
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    const AcceptorMachine& machine = machines_.acceptors[i];
    if (machine.crashed || machine.node->failed() || !machines_.is_member(newest, i)) continue;
    if (!machine.is_healthy() && !machine.node->log_full()) return false;
  }
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    const LearnerMachine& machine = machines_.learners[i];
    const bool there = machine.node->learner().delivered_below() == top;
    if (!machine.crashed && !there && !machines_.is_left_behind(i)) return false;
  }
  return true;
}

bool Cluster::relays_pending() const {
  if (plan_.dissemination != consensus::Dissemination::kRing) return false;
  std::vector<const NodeTransport*> nodes;
  for (const AcceptorMachine& machine : machines_.acceptors)
    nodes.push_back(machine.transport.get());
  for (const LearnerMachine& machine : machines_.learners) nodes.push_back(machine.transport.get());
  for (const NodeTransport* from : nodes) {
    if (world_.network().dead(from->index())) continue;
    for (const NodeTransport* to : nodes) {
      if (from->link_state(to->endpoint()).oldest_frame_at != kNever) return true;
    }
  }
  return false;
}

void Cluster::count(NamedCounts& counters) const {
  hosts_.count(counters);
  operator_.count(counters);
  if (tag_operator_ != nullptr) tag_operator_->count(counters);
  if (gateways_ != nullptr) counters.insert_range(gateways_->ledger().counts);
  checks_.count(counters);
}

std::string Cluster::describe_unfinished() const {
  std::string text;
  consensus::Instance lowest{~std::uint64_t{0}};
  for (const AcceptorMachine& machine : machines_.acceptors) {
    if (machine.crashed) continue;
    lowest = std::min(lowest, machine.node->acceptor().window().chosen_below());
  }
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    if (machines_.acceptors[i].crashed) {
      text += "\n  acceptor " + std::to_string(i) + " crashed";
      continue;
    }
    if (machines_.acceptors[i].node->failed()) text += "\n  the disk failed of";
    const auto& node = *machines_.acceptors[i].node;
    const auto held = node.acceptor().window().accepted(lowest);
    if (held.ballot != consensus::kNoBallot) {
      text += "\n  acceptor " + std::to_string(i) + " holds at " + std::to_string(raw(lowest)) +
              ": sequence " + std::to_string(held.value->id.sequence) + ", " +
              std::to_string(held.value->bytes) + " B, round " +
              std::to_string(consensus::round_of(held.ballot)) + "." +
              std::to_string(raw(consensus::coordinator_of(held.ballot))) +
              (held.chosen ? ", chosen" : "");
    }
    text += "\n  acceptor " + std::to_string(i) + ": chosen below " +
            std::to_string(raw(node.acceptor().window().chosen_below())) + ", accepted below " +
            std::to_string(raw(node.acceptor().window().accepted_below())) + ", promised round " +
            std::to_string(consensus::round_of(node.acceptor().promised())) + "." +
            std::to_string(raw(consensus::coordinator_of(node.acceptor().promised()))) +
            ", configuration " + std::to_string(node.epoch()) +
            (node.standing() == consensus::Standing::kJoining   ? ", joining"
             : node.standing() == consensus::Standing::kRemoved ? ", taken out"
             : node.acceptor().storage().settled()              ? ""
                                                                : ", not settled");
    if (node.coordinator().term().idle()) continue;
    text += node.coordinator().term().active() ? ", coordinates" : ", in phase 1";
    text += " round " + std::to_string(consensus::round_of(node.coordinator().term().ballot)) +
            ", decided below " + std::to_string(raw(node.coordinator().term().decided_below)) +
            ", next " + std::to_string(raw(node.coordinator().term().next));
  }
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    if (machines_.learners[i].crashed) {
      text += "\n  learner " + std::to_string(i) + " crashed";
      continue;
    }
    const auto& learner = machines_.learners[i].node->learner();
    text += "\n  learner " + std::to_string(i) + ": delivered below " +
            std::to_string(raw(learner.delivered_below())) + ", decided below " +
            std::to_string(raw(learner.decided_below())) +
            (learner.behind_log() ? ", behind the log" : "") +
            (machines_.learners[i].holds_state() ? "" : ", fetches its state");
  }
  for (const ClientMachine& machine : machines_.clients) {
    text += (machine.crashed ? "\n  crashed: " : "\n  ") + machine.client->describe();
  }
  for (const RawMachine& machine : machines_.raw_clients) {
    text += (machine.crashed ? "\n  crashed: " : "\n  ") + machine.client->describe();
  }
  if (gateways_ != nullptr) text += "\n  " + gateways_->ledger().describe();
  return text;
}

}  // namespace annulus::sim
