#include "statemachine/execution/sequencer/upgrades.h"

#include "consensus/membership/membership.h"
#include "statemachine/batch/index_weight.h"

namespace annulus::statemachine {

using consensus::Versions;

Upgrades::Upgrades(ExecutionContext& context, Sequencer& sequencer,
                   consensus::StateExchange* exchange, WorkerCounters& counters)
    : history_(context.state.versions),
      support_(context.options.support),
      services_(context.services),
      sequencer_(sequencer),
      exchange_(exchange),
      counters_(counters) {
  if (context.options.is_unreplicated && support_.newest != history_.active()) {
    history_.add({0, to_wire(support_.newest)});
  }
  follow_state();
}

void Upgrades::follow_state() {
  is_supported_ = support_.includes(history_.active());
  counters_[WorkerCounter::kFeatureLevel].set(history_.active().level());
  for (Service* const service : services_) {
    if (IndexWeight* const index = IndexWeight::of(service)) {
      index->count_by(history_.active().rules());
    }
  }
}

bool Upgrades::prepare_for(const consensus::Delivery& delivery) {
  // A new cluster may begin below the oldest version here, but its first value is an upgrade.
  if (!delivery.value.membership()) return refuse(history_.active());
  Versions next = consensus::versions_in(delivery.bytes.bytes());
  if (history_.active().covers(next)) return true;
  if (!support_.newest.covers(next)) return refuse(next);
  if (!sequencer_.drain()) return false;
  next.raise_to(history_.active());
  CHECK(history_.add({raw(delivery.instance), to_wire(next)}));
  follow_state();
  // The room that the sequencer knows of was measured under the earlier rules.
  sequencer_.jump_to(sequencer_.sequenced());
  return true;
}

bool Upgrades::refuse(const Versions& versions) {
  CHECK(exchange_ != nullptr);
  exchange_->set_unsupported(versions);
  return false;
}

}  // namespace annulus::statemachine
