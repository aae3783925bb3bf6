#include "tests/sim/checkers/delivery_checker.h"

#include <algorithm>

#include "dataplane/hash.h"
#include "tests/sim/checkers/protocol_text.h"

namespace annulus::sim {

using consensus::Instance;
using consensus::ValueId;

DeliveryChecker::DeliveryChecker(const consensus::Configuration& configuration,
                                 const ProposalLedger& proposals, Failure& failure)
    : configuration_(configuration),
      proposals_(proposals),
      failure_(failure),
      absent_learner_(configuration.learners.size()),
      delivered_by_(configuration.learners.size()),
      last_delivered_(configuration.learners.size()) {}

void DeliveryChecker::set_restarted_learner(std::uint32_t learner) {
  absent_learner_[learner] = false;
  delivered_by_[learner].clear();
  last_delivered_[learner] = {};
}

/// A replica that could not read back all of its own state may load one of the same age.
void DeliveryChecker::on_root_delivered(std::uint32_t learner, Instance instance) {
  const Instance delivered = last_delivered_[learner];
  if (instance < delivered || instance > proposals_.majority_last()) {
    failure_.set("state: learner " + std::to_string(learner) + " loads one as of " +
                 text(instance) + "; it had delivered up to " + std::to_string(raw(delivered)) +
                 ", and " + std::to_string(raw(proposals_.majority_last())) +
                 " is the last decided");
  }
  std::vector<bool>& mine = delivered_by_[learner];
  mine.assign(raw(instance) + 1, true);
  last_delivered_[learner] = instance;
}

void DeliveryChecker::on_delivery(Nanos now, std::uint32_t learner,
                                  const consensus::Delivery& delivery) {
  if (delivery.kind != consensus::DeliveryKind::kDecided) return;
  const consensus::Instance instance = delivery.instance;
  const std::uint64_t index = raw(instance);
  ++delivered_;
  if (instance <= last_delivered_[learner]) {
    failure_.set("order: learner " + std::to_string(learner) + " delivered " + text(instance) +
                 " after instance " + std::to_string(raw(last_delivered_[learner])));
  }
  last_delivered_[learner] = instance;
  if (divided_.empty() &&
      !intersects(delivery.value.mask, configuration_.learners[learner].partitions)) {
    failure_.set("partition: learner " + std::to_string(learner) + " delivered " + text(instance) +
                 ", which does not concern it");
  }
  check_proposed(delivery);
  if (order_.size() <= index) order_.resize(index + 1);
  Chosen& chosen = order_[index];
  if (!chosen.known) {
    chosen = {
        true, delivery.value,
        std::string(reinterpret_cast<const char*>(delivery.bytes.data()), delivery.bytes.size()),
        now};
    if (delivery.value.mask != consensus::kAllPartitions) ++masked_;
  } else if (chosen.value != delivery.value) {
    failure_.set("agreement: learners delivered two values at " + text(instance) + ": " +
                 text(chosen.value.id) + " and " + text(delivery.value.id));
  }
  std::vector<bool>& mine = delivered_by_[learner];
  if (mine.size() <= index) mine.resize(index + 1);
  mine[index] = true;
}

void DeliveryChecker::check_proposed(const consensus::Delivery& delivery) {
  const std::string where = text(delivery.instance) + ", " + text(delivery.value.id);
  bool chosen = false;
  for (const SeenProposal& proposal : proposals_.at(delivery.instance)) {
    chosen |= proposal.value == delivery.value && proposal.has_majority();
  }
  if (!chosen) failure_.set("agreement: delivered without a majority of votes: " + where);
  if (!proposals_.was_submitted(delivery.value)) {
    failure_.set("integrity: delivered, but no client submitted it: " + where);
  }
  if (delivery.bytes.size() != delivery.value.bytes ||
      dataplane::hash_bytes(delivery.bytes.bytes()) != delivery.value.content_hash) {
    failure_.set("integrity: delivered bytes are not the value's: " + where);
  }
}

void DeliveryChecker::check_complete() {
  count_reorders();
  for (std::uint32_t learner = 0; learner < delivered_by_.size(); ++learner) {
    if (absent_learner_[learner]) continue;
    delivered_by_[learner].resize(order_.size());
    const consensus::PartitionMask partitions =
        divided_.empty() ? configuration_.learners[learner].partitions : divided_[learner];
    for (std::uint64_t i = 0; i < order_.size(); ++i) {
      const bool wanted = order_[i].known && intersects(order_[i].value.mask, partitions);
      if (wanted && !delivered_by_[learner][i]) {
        failure_.set("order: learner " + std::to_string(learner) + " passed over instance " +
                     std::to_string(i) + ", " + text(order_[i].value.id));
      }
    }
  }
}

void DeliveryChecker::count_reorders() {
  for (std::uint64_t i = 0; i < order_.size(); ++i) {
    if (!order_[i].known) continue;
    const ValueId& id = order_[i].value.id;
    if (!places_.emplace(id, i).second) {
      ++repeated_;
      continue;
    }
    std::uint64_t& highest = highest_[{id.proposer, id.epoch}];
    if (id.sequence < highest) {
      ++reordered_;
    }
    highest = std::max(highest, id.sequence);
  }
}

void DeliveryChecker::count(std::map<std::string, std::uint64_t>& counters) const {
  counters["order.delivered"] = delivered_;
  counters["order.masked"] = masked_;
  counters["order.repeated_values"] = repeated_;
  counters["order.proposer_reorders"] = reordered_;
}

}  // namespace annulus::sim
