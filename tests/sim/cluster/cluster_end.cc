// What is asked of a cluster at the end of a run: is it done, did all agree, is nothing held.
#include <algorithm>
#include <cstring>
#include <functional>

#include "consensus/test_level.h"
#include "tests/sim/checkers/replay.h"
#include "tests/sim/checkers/stale_reads.h"
#include "tests/sim/cluster/cluster.h"

namespace annulus::sim {

using consensus::PartitionMask;

namespace {

constexpr std::uint16_t kAbsentReplica = 0x7fff;  // replies to nobody

/// The reference for a merged group is a replica that never lets go of either side.
void keep_together(std::span<std::byte> value, PartitionMask partitions) {
  constexpr std::size_t kBodyAt =
      sizeof(statemachine::BatchHeader) + sizeof(statemachine::CommandHeader);
  if (value.size() != kBodyAt + sizeof(statemachine::DivideState)) return;
  const auto& header =
      *reinterpret_cast<statemachine::CommandHeader*>(&value[sizeof(statemachine::BatchHeader)]);
  auto& body = *reinterpret_cast<statemachine::DivideState*>(&value[kBodyAt]);
  if (header.service != statemachine::kSystemService ||
      statemachine::SystemCommand{body.kind} != statemachine::SystemCommand::kDivide) {
    return;
  }
  body.merge = {};
  body.borders =
      static_cast<std::uint16_t>(body.borders & ~(raw(partitions) & raw(partitions) << 1));
}

std::uint64_t hash_of_services(const Replica& replica) {
  std::uint64_t hash = 0;
  for (const statemachine::Service* service :
       std::initializer_list<const statemachine::Service*>{&replica.kv, &replica.btree}) {
    std::vector<statemachine::ContentHash> hashes(service->key_classes());
    service->recompute_hashes(hashes);
    hash = statemachine::fold_hashes(hash, hashes);
  }
  return hash;
}

}  // namespace

LoneReplica::LoneReplica(const statemachine::EngineOptions& options, const ClusterPlan& plan,
                         PartitionMask partitions)
    : divided(plan.divided()), own(partitions), pool(4, plan.value_bytes_max) {
  statemachine::EngineOptions its = options;
  its.replies.replica = kAbsentReplica;
  its.session_idle = kSecond * 1'000'000;
  its.workers = 1;
  its.speculate = statemachine::Speculate::kNothing;
  its.audit_period = 0;
  its.support.newest = consensus::Versions::at_level(consensus::kTestLevel);
  state.partitions().assign({partitions});
  replica.emplace(its, plan, Replica::Rings{deliveries, replies, proposals, &state});
}

void LoneReplica::execute(consensus::Instance instance, const ProtocolChecker::Chosen& chosen) {
  if (divided && !intersects(chosen.value.mask, state.partitions().held().partitions)) return;
  dataplane::Slice bytes = pool.allocate();
  std::memcpy(bytes.mutable_data(), chosen.bytes.data(), chosen.bytes.size());
  bytes.truncate(static_cast<std::uint32_t>(chosen.bytes.size()));
  if (divided) keep_together({bytes.mutable_data(), bytes.size()}, own);
  CHECK(deliveries.push(
      {consensus::DeliveryKind::kDecided, instance, chosen.value, std::move(bytes), 0}));
  while (replica->engine.executed() < instance) {
    replica->engine.poll(0, 1);
    // Where each replica of a partition answers, this one does, too.
    while (replies.front() != nullptr) replies.pop();
  }
}

bool Cluster::clients_done() const {
  const auto done = [](const auto& machine) { return machine.crashed || machine.client->done(); };
  return std::all_of(clients_.begin(), clients_.end(), done) &&
         std::all_of(raw_clients_.begin(), raw_clients_.end(), done);
}

bool Cluster::caught_up() const {
  // What one that crashed had delivered the others must deliver too, and it again.
  consensus::Instance top{checker_.order().size()};
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    const LearnerMachine& machine = learners_[i];
    top = std::max(top, machine.node->learner().delivered_below());
    top = std::max(top, machine.node->learner().decided_below());
    if (machine.crashed || left_behind(i)) continue;
    if (machine.deliveries->size() != 0 || machine.tapped->size() != 0) return false;
    if (!machine.holds_state()) return false;
  }
  // Whoever lost its memory is a member again, and holds what the others hold; who was taken out
  // or waits to be taken in is none. A log that is full cannot take what its acceptor lacks.
  if (changing_ || !partitions_settled() || !upgrade_.is_settled()) return false;
  const consensus::Configuration& newest = members();
  for (std::uint32_t i = 0; i < acceptors_.size(); ++i) {
    const AcceptorMachine& machine = acceptors_[i];
    if (machine.crashed || machine.node->failed() || !member_of(newest, i)) continue;
    if (!whole(machine) && !machine.node->log_full()) return false;
  }
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    const LearnerMachine& machine = learners_[i];
    const bool there = machine.node->learner().delivered_below() == top;
    if (!machine.crashed && !there && !left_behind(i)) return false;
  }
  return true;
}

bool Cluster::relays_pending() const {
  if (plan_.dissemination != consensus::Dissemination::kRing) return false;
  std::vector<const NodeTransport*> nodes;
  for (const AcceptorMachine& machine : acceptors_) nodes.push_back(machine.transport.get());
  for (const LearnerMachine& machine : learners_) nodes.push_back(machine.transport.get());
  for (const NodeTransport* from : nodes) {
    if (world_.network().dead(from->index())) continue;
    for (const NodeTransport* to : nodes) {
      if (from->link_state(to->endpoint()).oldest_frame_at != kNever) return true;
    }
  }
  return false;
}

/// One that was given up, for others execute its partitions, and that nobody can give its state:
/// those execute others as well.
bool Cluster::left_behind(std::uint32_t learner) const {
  if (!learners_[learner].node->learner().behind_log()) return false;
  const PartitionMask partitions = plan_.learners[learner];
  std::uint64_t left = raw(partitions);
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    if (i == learner || learners_[i].crashed) continue;
    if (plan_.learners[i] == partitions) return false;
    const consensus::LearnerNode& node = *learners_[i].node;
    if (learners_[i].holds_state() && !node.learner().behind_log()) left &= ~raw(plan_.learners[i]);
  }
  return left == 0;
}

bool Cluster::whole(const AcceptorMachine& machine) const {
  return !machine.crashed && !machine.node->failed() &&
         machine.node->standing() != consensus::Standing::kJoining &&
         machine.node->acceptor().settled();
}

void Cluster::check_end() {
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    if (left_behind(i)) checker_.set_absent_learner(i);
  }
  checker_.check_complete();
  if (!world_.failure().failed() && plan_.divided()) check_sessions();
  if (!world_.failure().failed()) check_linearizable();
  if (!world_.failure().failed()) check_states();
  if (!world_.failure().failed()) check_replies_kept();
  if (!world_.failure().failed()) check_memory();
  if (!world_.failure().failed() && plan_.checkpoints && !plan_.changes) check_floor();
}

consensus::Instance Cluster::held_on_disk(std::size_t learner) const {
  for (const auto& group : registry_.groups()) {
    if (group.node != "learner" + std::to_string(learner) || group.stage != "checkpoint") continue;
    const auto held = static_cast<std::size_t>(recovery::CheckpointCounter::kHeldInstance);
    return consensus::Instance{group.values[held].get()};
  }
  return {};
}

/// What acceptors gave up two replicas of the same partitions have on their disks, or the only one;
/// or one, if another was retired.
void Cluster::check_floor() {
  const consensus::Configuration& newest = members();
  for (std::size_t i = 0; i < learners_.size(); ++i) {
    if (learners_[i].removed) continue;
    std::vector<consensus::Instance> held;
    bool retired = false;
    for (std::size_t other = 0; other < learners_.size(); ++other) {
      if (plan_.learners[other] != plan_.learners[i]) continue;
      held.push_back(held_on_disk(other) + 1);
      retired |= newest.learners[other].retired != consensus::Instance{};
    }
    std::ranges::sort(held, std::greater());
    const consensus::Instance kept = held[held.size() == 1 || retired ? 0 : 1];
    for (const AcceptorMachine& machine : acceptors_) {
      if (machine.node == nullptr) continue;  // It has refused to start with its damaged log.
      const consensus::Instance trimmed = machine.node->acceptor().trimmed_below();
      if (trimmed <= std::max(kept, consensus::kFirstInstance)) continue;
      world_.failure().set("floor: an acceptor gave up what is before instance " +
                           std::to_string(raw(trimmed)) + "; replicas like " + std::to_string(i) +
                           " have on their disks what is before " + std::to_string(raw(kept)));
    }
  }
}

void Cluster::check_linearizable() {
  const auto map = plan_.make_map();
  Replay replay(history_, client_of_epoch_, map.get(), world_.failure());
  replay.run(checker_.order());
  counted_["history.duplicates_ordered"] = replay.duplicates();
  counted_["history.repeated_reads"] = replay.repeated_reads();
  counted_["history.stale_ordered"] = replay.stale();
  counted_["history.too_early"] = replay.too_early();
  counted_["history.after_close"] = replay.after_close();
  counted_["history.unjudged"] = replay.unjudged();
  counted_["history.of_several_partitions"] = replay.of_several();
  counted_["history.refused_by_partitions"] = replay.refused_by_partitions();
  if (world_.failure().failed() || plan_.redis_fills_store()) return;
  const std::uint32_t reply_bytes_max = plan_.longest_reply_bytes();
  const std::string wrong =
      check_witness(replay.operations(), replay.placed(), reply_bytes_max, plan_.limits);
  if (!wrong.empty()) return world_.failure().set("linearizability: " + wrong);
  const std::string stale = check_stale_reads(history_, replay, reply_bytes_max, plan_.limits);
  if (!stale.empty()) return world_.failure().set("stale read: " + stale);
  if (plan_.crowded) return;             // keys that share little room are in no independent parts
  if (plan_.has_next_release()) return;  // Results depend on the place in the order.
  if (plan_.has_redis) return;
  // A second opinion, which knows nothing of the order, on the parts short enough for it.
  for (const auto& part : independent_parts(replay.operations())) {
    if (part.size() > 40) continue;
    const Verdict verdict = search_order(part, 20'000, plan_.reply_bytes_max);
    ++counted_[verdict == Verdict::kGaveUp ? "history.searches_given_up" : "history.searches"];
    if (verdict == Verdict::kNotLinearizable) {
      world_.failure().set("linearizability: no order explains the history of " +
                           describe(part.front()));
    }
  }
}

/// A client gets the answer to its command, however long it is, unless session memory ran out.
void Cluster::check_replies_kept() {
  std::uint64_t dropped = counted_["worker.answers_dropped"];
  for (const LearnerMachine& machine : learners_) {
    dropped +=
        machine.replica->engine.counters()[statemachine::WorkerCounter::kAnswersDropped].get();
  }
  if (history_.replies_dropped == 0 || dropped != 0) return;
  world_.failure().set("replies: " + std::to_string(history_.replies_dropped) +
                       " commands lost their answers, although there was memory to cache them");
}

/// What a replica of these partitions holds that is fed the decided order without a cluster.
const Cluster::Reference& Cluster::reference(PartitionMask partitions) {
  const auto [known, fresh] = references_.try_emplace(partitions);
  Reference& result = known->second;
  if (!fresh) return result;
  LoneReplica lone(engine_options(0, 1), plan_, partitions);
  Replica& replica = *lone.replica;
  const auto& order = checker_.order();
  for (consensus::Instance instance{}; raw(instance) < order.size(); ++instance) {
    const ProtocolChecker::Chosen& chosen = order[raw(instance)];
    if (chosen.known && (plan_.divided() || intersects(chosen.value.mask, partitions))) {
      lone.execute(instance, chosen);
      result.sessions.push_back(replica.engine.state().engine.sessions.count());
    }
  }
  statemachine::StateHashes hashes;
  const std::uint64_t ticket = replica.engine.ask_state_hashes();
  replica.engine.poll(0, 1);
  CHECK(replica.engine.state_hashes(ticket, hashes));
  result.hash = hashes.recomputed;
  result.services_hash = hash_of_services(replica);
  return result;
}

/// Else they would give the next ones different ids.
void Cluster::check_sessions() {
  for (const PartitionMask partitions : plan_.learners) {
    if (reference(partitions).sessions == reference(plan_.learners.front()).sessions) continue;
    world_.failure().set("sessions: not the same ones were open in all partitions");
  }
}

/// A merged group has other cached answers than its reference, so these are compared among its
/// replicas.
void Cluster::check_states() {
  std::optional<std::uint64_t> merged_hash;
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    if (learners_[i].crashed || left_behind(i) || last_held(i) == PartitionMask{}) continue;
    statemachine::Engine& engine = learners_[i].replica->engine;
    statemachine::StateHashes hashes;
    const std::uint64_t ticket = engine.ask_state_hashes();
    // Clients have their answers, but what nobody waits for may still be with the other workers.
    for (int turns = 0; !engine.state_hashes(ticket, hashes); ++turns) {
      CHECK(turns < 10'000);
      for (dataplane::Stage* worker : engine.other_workers()) worker->poll(world_.now(), 1);
      engine.poll(world_.now(), 1);
      while (learners_[i].replies->front() != nullptr) learners_[i].replies->pop();
    }
    world_.trace().mix(TraceEvent::kState, i, hashes.kept, hashes.recomputed);
    const statemachine::SessionDirectory& sessions = engine.state().engine.sessions;
    sessions.long_commands().for_each([&](std::uint64_t session, std::uint64_t sequence) {
      if (sessions.find(session) != nullptr && !sessions.was_executed(session, sequence)) return;
      world_.failure().set("state: replica " + std::to_string(i) +
                           " keeps the body of a command that will not come");
    });
    if (hashes.kept != hashes.recomputed) {
      world_.failure().set("state: replica " + std::to_string(i) +
                           " keeps other hashes than its segments have");
    }
    const Reference& expected = reference(last_held(i));
    const bool has_merged = last_held(i) != plan_.learners[i];
    if (has_merged && !merged_hash) merged_hash = hashes.recomputed;
    if (hash_of_services(*learners_[i].replica) != expected.services_hash ||
        hashes.recomputed != (has_merged ? *merged_hash : expected.hash)) {
      world_.failure().set("state: replica " + std::to_string(i) +
                           " differs from one that was fed the same order");
    }
    if (world_.failure().failed()) return;
    const std::string wrong = check_segments(*learners_[i].replica);
    if (!wrong.empty()) {
      world_.failure().set("state: segments of replica " + std::to_string(i) + ": " + wrong);
    }
  }
}

/// What it holds could be installed as it is: sound and whole segments, no other ones among them,
/// and of the weight that was counted. Returns what is wrong.
std::string Cluster::check_segments(Replica& replica) {
  const auto check = [](auto& service) -> std::string {
    const std::uint64_t room = service.room();
    const Status status = service.on_segments_installed();
    if (!status.ok()) return status.error().message;
    if (service.room() == room) return {};
    return std::string(service.name()) + " had counted room for " + std::to_string(room) +
           " bytes, and has it for " + std::to_string(service.room());
  };
  const std::string wrong = check(replica.kv);
  return wrong.empty() ? check(replica.btree) : wrong;
}

/// At rest, nodes hold what they retain and nothing else; a learner that waits for good for what
/// the acceptors retain no more also what has come since.
void Cluster::check_memory() {
  const auto check = [&](const std::string& who, NodeTransport& transport, std::uint64_t limit) {
    if (world_.network().dead(transport.index())) return;
    const std::uint32_t held = transport.buffers_held();
    if (held > limit) {
      world_.failure().set("memory: " + who + " holds " + std::to_string(held) +
                           " receive buffers at rest, " + std::to_string(limit) + " expected");
    }
    if (transport.ran_out_of_buffers()) {
      world_.failure().set("memory: " + who + " ran out of receive buffers");
    }
  };
  for (std::uint32_t i = 0; i < acceptors_.size(); ++i) {
    if (acceptors_[i].crashed) continue;
    const auto& acceptor = acceptors_[i].node->acceptor();
    // Every accepted instance, and what clients submitted out of turn.
    const std::uint64_t since = acceptor.accepted_below() - acceptor.trimmed_below();
    const std::uint64_t retained =
        plan_.durable ? acceptor.retain() : std::min<std::uint64_t>(since, acceptor.retain());
    check("acceptor " + std::to_string(i), *acceptors_[i].transport, retained + 256);
  }
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    // What was proposed to it, and lost with whoever proposed it, waits for what is proposed
    // instead.
    const consensus::Learner& learner = learners_[i].node->learner();
    const std::uint64_t lost =
        std::max(learner.seen_below(), learner.delivered_below()) - learner.delivered_below();
    const std::uint64_t waiting =
        left_behind(i) ? plan_.learner_window : std::min<std::uint64_t>(lost, plan_.learner_window);
    // The engine also keeps proposed values for a while. They may be others than the learner's.
    const EnginePlan& engine = plan_.engines[i];
    const bool speculates = engine.speculate != statemachine::Speculate::kNothing && lost != 0;
    check("learner " + std::to_string(i), *learners_[i].transport,
          waiting + 16 + (speculates ? engine.batches_in_flight : 0));
  }
  for (std::uint32_t i = 0; i < clients_.size(); ++i) {
    check("client " + std::to_string(i), *clients_[i].transport, 16);
  }
}

std::string Cluster::describe_unfinished() const {
  std::string text;
  consensus::Instance lowest{~std::uint64_t{0}};
  for (const AcceptorMachine& machine : acceptors_) {
    if (machine.crashed) continue;
    lowest = std::min(lowest, machine.node->acceptor().chosen_below());
  }
  for (std::uint32_t i = 0; i < acceptors_.size(); ++i) {
    if (acceptors_[i].crashed) {
      text += "\n  acceptor " + std::to_string(i) + " crashed";
      continue;
    }
    if (acceptors_[i].node->failed()) text += "\n  the disk failed of";
    const auto& node = *acceptors_[i].node;
    const auto held = node.acceptor().accepted(lowest);
    if (held.ballot != consensus::kNoBallot) {
      text += "\n  acceptor " + std::to_string(i) + " holds at " + std::to_string(raw(lowest)) +
              ": sequence " + std::to_string(held.value->id.sequence) + ", " +
              std::to_string(held.value->bytes) + " B, round " +
              std::to_string(consensus::round_of(held.ballot)) + "." +
              std::to_string(raw(consensus::coordinator_of(held.ballot))) +
              (held.chosen ? ", chosen" : "");
    }
    text += "\n  acceptor " + std::to_string(i) + ": chosen below " +
            std::to_string(raw(node.acceptor().chosen_below())) + ", accepted below " +
            std::to_string(raw(node.acceptor().accepted_below())) + ", promised round " +
            std::to_string(consensus::round_of(node.acceptor().promised())) + "." +
            std::to_string(raw(consensus::coordinator_of(node.acceptor().promised()))) +
            ", configuration " + std::to_string(node.epoch()) +
            (node.standing() == consensus::Standing::kJoining   ? ", joining"
             : node.standing() == consensus::Standing::kRemoved ? ", taken out"
             : node.acceptor().settled()                        ? ""
                                                                : ", not settled");
    if (node.coordinator().idle()) continue;
    text += node.coordinator().active() ? ", coordinates" : ", in phase 1";
    text += " round " + std::to_string(consensus::round_of(node.coordinator().ballot())) +
            ", decided below " + std::to_string(raw(node.coordinator().decided_below())) +
            ", next " + std::to_string(raw(node.coordinator().next_instance()));
  }
  for (std::uint32_t i = 0; i < learners_.size(); ++i) {
    if (learners_[i].crashed) {
      text += "\n  learner " + std::to_string(i) + " crashed";
      continue;
    }
    const auto& learner = learners_[i].node->learner();
    text += "\n  learner " + std::to_string(i) + ": delivered below " +
            std::to_string(raw(learner.delivered_below())) + ", decided below " +
            std::to_string(raw(learner.decided_below())) +
            (learner.behind_log() ? ", behind the log" : "") +
            (learners_[i].holds_state() ? "" : ", fetches its state");
  }
  for (const ClientMachine& machine : clients_) {
    text += (machine.crashed ? "\n  crashed: " : "\n  ") + machine.client->describe();
  }
  for (const RawMachine& machine : raw_clients_) {
    text += (machine.crashed ? "\n  crashed: " : "\n  ") + machine.client->describe();
  }
  return text;
}

}  // namespace annulus::sim
