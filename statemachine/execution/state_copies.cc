#include "statemachine/execution/state_copies.h"

#include <algorithm>
#include <cstdio>
#include <utility>

#include "dataplane/defect.h"

namespace annulus::statemachine {

using consensus::DeliveryKind;
using consensus::PartExchange;
using consensus::StateExchange;

StateCopies::StateCopies(ExecutionContext& context, Sequencer& sequencer,
                         const Publisher& publisher, StateExchange& exchange,
                         WorkerCounters& counters,
                         std::function<void(consensus::Instance)> on_replaced)
    : options_(context.options),
      has_owners_(options_.workers == 1 || find_execution_mode(options_.execution)->has_owners),
      parts_{context.state, context.executing},
      sequencer_(sequencer),
      publisher_(publisher),
      exchange_(exchange),
      counters_(counters),
      on_replaced_(std::move(on_replaced)) {}

bool StateCopies::take(const consensus::Delivery& delivery) {
  if (!sequencer_.drain()) return false;
  if (delivery.kind == DeliveryKind::kInstallState) {
    CHECK(exchange_.phase() == StateExchange::Phase::kInstalling &&
          exchange_.image().instance == delivery.instance);
    if (checkpoint_) end_checkpoint();
    installer_.emplace(parts_, exchange_);
    return true;
  }
  // The instances since the last value concerned other replicas, or nobody.
  CHECK(publisher_.executed() <= delivery.instance && !sequencer_.is_importing());
  sequencer_.jump_to(delivery.instance);
  if (delivery.kind == DeliveryKind::kSaveState) {
    exchange_.parts().image() = {};
    checkpoint_.emplace(parts_, exchange_.parts(), false);
  } else {
    CHECK(exchange_.phase() == StateExchange::Phase::kCopying);
    transfer_.emplace(parts_, exchange_, true);
  }
  return true;
}

/// A service prepares its segments for one copy at a time, so two copies never overlap.
bool StateCopies::step(Nanos now) {
  if (installer_) {
    step_installer();
    return false;
  }
  const bool is_for_peer = transfer_ && !(checkpoint_ && checkpoint_->paused_since);
  Copy& copy = is_for_peer ? *transfer_ : *checkpoint_;
  const bool may_execute = step(copy, now);
  if (copy.is_over()) is_for_peer ? end_transfer() : end_checkpoint();
  return may_execute;
}

bool StateCopies::step(Copy& copy, Nanos now) {
  using Pass = StateCopier::Pass;
  // Where workers own no classes, any of them may be in a service that expects one call at a time.
  if (copy.copier.prepares_services() && !has_owners_ && !sequencer_.drain()) return false;
  if (copy.copier.pass() == Pass::kCopy && !copy.paused_since) {
    const bool is_idle = DEFECT(kSpeculationCopied) ? sequencer_.resume() && !sequencer_.is_busy()
                                                    : sequencer_.drain();
    if (!is_idle) return false;
    copy.paused_since = now;
    copy.memory.image().instance = publisher_.executed();
  }
  copy.copier.step(copy.copier.pass() == Pass::kTouch ? options_.touch_bytes_per_turn
                                                      : options_.state_bytes_per_turn);
  if (copy.copier.pass() == Pass::kFailed) {
    std::fprintf(stderr, "error: %s\n", copy.copier.status().error().message.c_str());
  }
  if (copy.paused_since && copy.copier.pass() != Pass::kCopy) {
    copy.paused_for = now - *std::exchange(copy.paused_since, std::nullopt);
  }
  return !copy.paused_since || DEFECT(kImageTorn);
}

void StateCopies::end_checkpoint() {
  PartExchange& exchange = exchange_.parts();
  const bool is_done = checkpoint_->is_done();
  exchange.stood_still() = checkpoint_->paused_for;
  checkpoint_.reset();
  counters_[WorkerCounter::kSavesGivenUp].add(is_done ? 0 : 1);
  exchange.pass(is_done ? PartExchange::Phase::kCopied : PartExchange::Phase::kGivenUp);
}

void StateCopies::end_transfer() {
  const bool is_done = transfer_->is_done();
  exchange_.stood_still() = transfer_->paused_for;
  transfer_.reset();
  counters_[WorkerCounter::kStatesCopied].add(is_done ? 1 : 0);
  exchange_.pass(is_done ? StateExchange::Phase::kCopied : StateExchange::Phase::kRefused);
}

void StateCopies::step_installer() {
  using Progress = StateInstaller::Outcome;
  const Progress outcome =
      installer_->step(std::min(options_.install_bytes_per_turn, options_.state_bytes_per_turn));
  if (outcome == Progress::kWorking) return;
  const bool is_installed = outcome == Progress::kInstalled;
  if (is_installed) {
    on_replaced_(exchange_.image().instance);
  } else if (installer_->emptied()) {
    std::fprintf(stderr, "error: the state fetched from another replica cannot be installed: %s\n",
                 installer_->status().error().message.c_str());
    on_replaced_(consensus::Instance{});
  }
  installer_.reset();
  counters_[is_installed ? WorkerCounter::kStatesInstalled : WorkerCounter::kStatesRefused].add();
  exchange_.pass(is_installed ? StateExchange::Phase::kInstalled : StateExchange::Phase::kRefused);
}

}  // namespace annulus::statemachine
