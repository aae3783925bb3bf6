#include "consensus/stages/replica/replica_checks.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

constexpr const char* kRefusedRemedy =
    ". This happens when their logs were restored from older copies. If that was intended, move "
    "this replica's directory away and start it again. If not, its checkpoint is intact: stop all "
    "nodes and put the newest logs back";
constexpr const char* kDivergedRemedy =
    ". Stop it, move its directory away if it has one, and start it again to rebuild its state. If "
    "only the hashes of a service are wrong, verify_state = false in [process] turns the check off";

}  // namespace

void ReplicaChecks::start() {
  note_older_data();
  if (context_.founding.own() == kNoFounding) context_.founding.learn(context_.options.founding);
  context_.founding.learn(context_.configuration.founding);
  context_.founding.learn_from_frames();
  context_.port.set_filter(context_.founding);
  if (context_.options.durable && !context_.options.client_server) history_.start();
  if (context_.configuration.epoch > 1) expect_support(context_.configuration.versions);
}

/// A cluster that is born with an identity delivers it before any other value.
void ReplicaChecks::note_older_data() {
  if (context_.founding.own() == kNoFounding &&
      context_.learner.history().mark().below > kFirstInstance) {
    context_.founding.learn(kUnnamedFounding);
  }
}

void ReplicaChecks::on_frame(const Received& in, Nanos now) {
  if (in.type == MessageType::kHistoryAnswer) return history_.on_answer(in, now);
  if (in.type == MessageType::kSurvivor) {
    return comparison_.on_survivor(NodeId{message<Survivor>(in.frame).replica.get()});
  }
  CHECK(in.type == MessageType::kStateHash);
  // A replica that is ahead of all decisions may hold another history, and is refused soon.
  const Instance from{message<StateHash>(in.frame).from.get()};
  if (from < context_.known_decided_below()) comparison_.on_peer(in);
}

void ReplicaChecks::on_configuration() {
  expect_support(context_.configuration.versions);
  const auto self = context_.configuration.learner_index(context_.options.identity.node);
  removed_.store(self != context_.self, std::memory_order_relaxed);
}

Nanos ReplicaChecks::tick(Nanos now) {
  note_older_data();
  if (context_.founding.is_outvoted()) {
    refuse(std::string("has stopped, because ") + kOtherFounding);
    return now;
  }
  context_.make_room(kAcceptorsMax + kLearnersMax, now);
  history_.tick(context_.options.identity.node, {}, now, context_.effects);
  if (history_.refusal() != HistoryCheck::Refusal::kNone) {
    stop(Stop::kRefused, history_.describe_refusal());
  }
  // The hashes of another history would outvote replicas that are right.
  if (!history_.confirmed() || context_.rings.state == nullptr) return history_.deadline();
  compare_states(now);
  // Replies may have waited for the confirmation.
  if (may_answer() && context_.rings.replies.front() != nullptr) return now;
  return std::min(history_.deadline(), comparison_.deadline());
}

void ReplicaChecks::compare_states(Nanos now) {
  for (StateSample sample; context_.rings.state->samples().pop(sample);) comparison_.on_own(sample);
  comparison_.tick(now, context_.effects);
  disputed_.store(comparison_.is_disputed() || comparison_.outvoted_at(),
                  std::memory_order_relaxed);
  const auto mismatch = comparison_.take_mismatch();
  if (mismatch && context_.options.report) {
    context_.options.report("its state at instance " + std::to_string(raw(mismatch->instance)) +
                            " differs from that of the replica at " +
                            dataplane::to_string(mismatch->peer) +
                            context_.options.divergence_advice);
  }
  if (const std::optional<Instance> instance = comparison_.outvoted_at()) {
    stop(Stop::kDiverged,
         "a majority of the replicas agree on another state, or the operator has chosen another, "
         "at instance " +
             std::to_string(raw(*instance)) +
             ". Either its memory is faulty, or a service is not deterministic");
  }
}

void ReplicaChecks::expect_support(const Versions& versions) {
  if (refused() || diverged()) return;
  const std::optional<std::string> refusal = context_.options.identity.support.refusal(versions);
  if (refusal) refuse("has stopped, because the cluster " + *refusal);
}

void ReplicaChecks::refuse(const std::string& why) {
  if (context_.options.report) context_.options.report(why);
  stop_.store(Stop::kRefused, std::memory_order_relaxed);
}

void ReplicaChecks::stop_as_corrupt() {
  stop(Stop::kDiverged,
       "its state does not match the hash that it has maintained while executing. Either its "
       "memory is faulty, or a service changes its state without updating its hash");
}

void ReplicaChecks::stop(Stop reason, const std::string& why) {
  if (refused() || diverged()) return;
  const char* const remedy = reason == Stop::kRefused ? kRefusedRemedy : kDivergedRemedy;
  if (context_.options.report)
    context_.options.report("has stopped answering, because " + why + remedy);
  stop_.store(reason, std::memory_order_relaxed);
}

void ReplicaChecks::add_counters(dataplane::Registry& registry, const std::string& node) {
  if (context_.options.durable) registry.add(node, "history", history_.counters());
  registry.add(node, "comparison", comparison_.counters());
}

}  // namespace annulus::consensus
