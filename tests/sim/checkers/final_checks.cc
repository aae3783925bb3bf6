#include "tests/sim/checkers/final_checks.h"

#include <algorithm>
#include <functional>
#include <optional>
#include <string>

#include "tests/sim/checkers/event_checker.h"
#include "tests/sim/checkers/replay.h"
#include "tests/sim/checkers/stale_reads.h"
#include "tests/sim/cluster/node_options.h"

namespace annulus::sim {

using consensus::PartitionMask;

namespace {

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

/// Checks that the replica's segments could be installed as they are, and weigh what was counted.
/// Returns what is wrong.
std::string check_segments(Replica& replica) {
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

consensus::Instance held_on_disk(const dataplane::Registry& registry, std::size_t learner) {
  for (const auto& group : registry.groups()) {
    if (group.node != "learner" + std::to_string(learner) || group.stage != "checkpoint") continue;
    const auto held = static_cast<std::size_t>(recovery::CheckpointCounter::kHeldInstance);
    return consensus::Instance{group.values[held].get()};
  }
  return {};
}

}  // namespace

void FinalChecks::run() {
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    if (machines_.is_left_behind(i)) hosts_.deliveries().set_absent_learner(i);
  }
  hosts_.deliveries().check_complete();
  if (!world_.failure().failed() && plan_.divided()) check_sessions();
  if (!world_.failure().failed()) check_linearizable();
  if (!world_.failure().failed()) check_states();
  if (!world_.failure().failed()) check_replies_kept();
  if (!world_.failure().failed()) check_memory();
  if (!world_.failure().failed() && plan_.checkpoints && !plan_.changes) check_floor();
}

/// Feeds the decided order to a replica of these partitions outside the cluster.
const FinalChecks::Reference& FinalChecks::reference(PartitionMask partitions) {
  const auto [known, fresh] = references_.try_emplace(partitions);
  Reference& result = known->second;
  if (!fresh) return result;
  LoneReplica lone(engine_options(plan_, 0, 1), plan_, partitions);
  Replica& replica = *lone.replica;
  const auto& order = hosts_.deliveries().order();
  for (consensus::Instance instance{}; raw(instance) < order.size(); ++instance) {
    const DeliveryChecker::Chosen& chosen = order[raw(instance)];
    if (chosen.known && (plan_.divided() || intersects(chosen.value.mask, partitions))) {
      lone.execute(instance, chosen);
      result.sessions.push_back(replica.engine.state().engine.sessions.count());
      if (plan_.has_everything) hub_log_.observe(raw(instance), replica.kv);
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

/// All partitions must have the same sessions open, or they would give new sessions different ids.
void FinalChecks::check_sessions() {
  for (const PartitionMask partitions : plan_.learners) {
    if (reference(partitions).sessions == reference(plan_.learners.front()).sessions) continue;
    world_.failure().set("sessions: not the same ones were open in all partitions");
  }
}

void FinalChecks::check_linearizable() {
  const auto map = plan_.make_map();
  std::map<std::uint64_t, std::uint32_t> client_of_epoch;
  for (std::uint32_t i = 0; i < machines_.clients.size(); ++i)
    client_of_epoch[machines_.clients[i].epoch] = i;
  Replay replay(hosts_.history(), client_of_epoch, map.get(), world_.failure());
  replay.run(hosts_.deliveries().order());
  counted_["history.duplicates_ordered"] = replay.duplicates();
  counted_["history.repeated_reads"] = replay.repeated_reads();
  counted_["history.stale_ordered"] = replay.stale();
  counted_["history.too_early"] = replay.too_early();
  counted_["history.after_close"] = replay.after_close();
  counted_["history.unjudged"] = replay.unjudged();
  counted_["history.of_several_partitions"] = replay.of_several();
  counted_["history.refused_by_partitions"] = replay.refused_by_partitions();
  counted_["history.waits_for_credit"] = replay.waits_for_credit();
  if (world_.failure().failed() || plan_.redis_fills_store()) return;
  if (plan_.has_everything) return check_with_events(replay);
  const std::uint32_t reply_bytes_max = plan_.longest_reply_bytes();
  const std::string wrong =
      check_witness(replay.operations(), replay.placed(), reply_bytes_max, plan_.limits);
  if (!wrong.empty()) return world_.failure().set("linearizability: " + wrong);
  const std::string stale =
      check_stale_reads(hosts_.history(), replay, reply_bytes_max, plan_.limits);
  if (!stale.empty()) return world_.failure().set("stale read: " + stale);
  if (plan_.crowded) return;             // Keys that compete for memory are not independent.
  if (plan_.has_next_release()) return;  // Results depend on the place in the order.
  if (plan_.has_redis) return;
  // A search that does not know the order checks the parts that are short enough once more.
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

/// The model gets no memory limit, because eviction must make room for every write.
void FinalChecks::check_with_events(const Replay& replay) {
  Failure& failure = world_.failure();
  reference(consensus::kAllPartitions);
  if (failure.failed()) return;
  const std::vector<Placed> order = EventChecker(replay, hub_log_, failure, counted_).run();
  if (failure.failed()) return;
  const std::string wrong = check_witness(replay.operations(), order, plan_.longest_reply_bytes());
  if (!wrong.empty()) return failure.set("linearizability: " + wrong);
  counted_["events.readings"] = hub_log_.check_subscribers(replay);
}

void FinalChecks::check_states() {
  std::optional<std::uint64_t> merged_hash;
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    if (machines_.learners[i].crashed || machines_.is_left_behind(i) ||
        machines_.last_held(i) == PartitionMask{})
      continue;
    statemachine::Engine& engine = machines_.learners[i].replica->engine;
    statemachine::StateHashes hashes;
    const std::uint64_t ticket = engine.ask_state_hashes();
    // Clients have their answers, but what nobody waits for may still be with the other workers.
    for (int turns = 0; !engine.state_hashes(ticket, hashes); ++turns) {
      CHECK(turns < 10'000);
      for (dataplane::Stage* worker : engine.other_workers()) worker->poll(world_.now(), 1);
      engine.poll(world_.now(), 1);
      while (machines_.learners[i].replies->front() != nullptr)
        machines_.learners[i].replies->pop();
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
    const Reference& expected = reference(machines_.last_held(i));
    const bool has_merged = machines_.last_held(i) != plan_.learners[i];
    if (has_merged && !merged_hash) merged_hash = hashes.recomputed;
    // The reference of a merged group lacks a border, so it accepts other changes of the tag rules.
    const bool has_reference = !has_merged || !plan_.changes_tag_rules;
    if ((has_reference &&
         hash_of_services(*machines_.learners[i].replica) != expected.services_hash) ||
        hashes.recomputed != (has_merged ? *merged_hash : expected.hash)) {
      world_.failure().set("state: replica " + std::to_string(i) +
                           " differs from one that was fed the same order");
    }
    if (world_.failure().failed()) return;
    const std::string wrong = check_segments(*machines_.learners[i].replica);
    if (!wrong.empty()) {
      world_.failure().set("state: segments of replica " + std::to_string(i) + ": " + wrong);
    }
  }
}

void FinalChecks::check_replies_kept() {
  NamedCounts before_restarts;
  hosts_.count(before_restarts);
  std::uint64_t dropped = before_restarts["worker.answers_dropped"];
  for (const LearnerMachine& machine : machines_.learners) {
    dropped +=
        machine.replica->engine.counters()[statemachine::WorkerCounter::kAnswersDropped].get();
  }
  if (hosts_.history().replies_dropped == 0 || dropped != 0) return;
  world_.failure().set("replies: " + std::to_string(hosts_.history().replies_dropped) +
                       " commands lost their answers, although there was memory to cache them");
}

/// At rest, nodes hold only the values that they retain. A learner that is behind the log for good
/// also holds the values that have arrived since.
void FinalChecks::check_memory() {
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
  const auto learner_limit = [&](std::uint32_t i) -> std::uint64_t {
    // A proposal whose coordinator crashed stays in the learner until another replaces it.
    const consensus::Learner& learner = machines_.learners[i].node->learner();
    const std::uint64_t lost =
        std::max(learner.seen_below(), learner.delivered_below()) - learner.delivered_below();
    const std::uint64_t waiting = machines_.is_left_behind(i)
                                      ? plan_.learner_window
                                      : std::min<std::uint64_t>(lost, plan_.learner_window);
    // The engine also keeps proposed values for a while. They may be others than the learner's.
    const EnginePlan& engine = plan_.engines[i];
    const bool speculates = engine.speculate != statemachine::Speculate::kNothing && lost != 0;
    return waiting + 16 + (speculates ? engine.batches_in_flight : 0);
  };
  for (std::uint32_t i = 0; i < machines_.acceptors.size(); ++i) {
    // A replica that has crashed by itself is not destroyed, and keeps what it was fed.
    if (machines_.acceptors[i].crashed || (plan_.has_feed(i) && machines_.learners[i].crashed))
      continue;
    const auto& acceptor = machines_.acceptors[i].node->acceptor();
    // Every accepted instance, and what clients submitted out of turn.
    const std::uint64_t since =
        acceptor.window().accepted_below() - acceptor.window().trimmed_below();
    const std::uint64_t retained = plan_.durable
                                       ? acceptor.window().retain()
                                       : std::min<std::uint64_t>(since, acceptor.window().retain());
    check("acceptor " + std::to_string(i), *machines_.acceptors[i].transport,
          retained + 256 + (plan_.has_feed(i) ? learner_limit(i) : 0));
  }
  for (std::uint32_t i = 0; i < machines_.learners.size(); ++i) {
    check("learner " + std::to_string(i), *machines_.learners[i].transport, learner_limit(i));
  }
  for (std::uint32_t i = 0; i < machines_.clients.size(); ++i) {
    check("client " + std::to_string(i), *machines_.clients[i].transport, 16);
  }
}

/// Acceptors may trim only what two replicas of the same partitions have on disk. One replica is
/// enough if it is the only one, or if another was retired.
void FinalChecks::check_floor() {
  const consensus::Configuration& newest = machines_.members();
  for (std::size_t i = 0; i < machines_.learners.size(); ++i) {
    if (machines_.learners[i].removed) continue;
    std::vector<consensus::Instance> held;
    bool retired = false;
    for (std::size_t other = 0; other < machines_.learners.size(); ++other) {
      if (plan_.learners[other] != plan_.learners[i]) continue;
      held.push_back(held_on_disk(hosts_.registry(), other) + 1);
      retired |= newest.learners[other].retired != consensus::Instance{};
    }
    std::ranges::sort(held, std::greater());
    const consensus::Instance kept = held[held.size() == 1 || retired ? 0 : 1];
    for (const AcceptorMachine& machine : machines_.acceptors) {
      if (machine.node == nullptr) continue;  // It has refused to start with its damaged log.
      const consensus::Instance trimmed = machine.node->acceptor().window().trimmed_below();
      if (trimmed <= std::max(kept, consensus::kFirstInstance)) continue;
      world_.failure().set("floor: an acceptor gave up what is before instance " +
                           std::to_string(raw(trimmed)) + "; replicas like " + std::to_string(i) +
                           " have on their disks what is before " + std::to_string(raw(kept)));
    }
  }
}

}  // namespace annulus::sim
