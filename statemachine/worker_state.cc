// The worker's part in what becomes of its state: copying all that it has replicated, and replacing
// it by the copy of a peer, while nothing is executed; and copying it part by part for the disk.
#include "statemachine/worker.h"

#include <algorithm>
#include <cstdio>
#include <utility>

namespace annulus::statemachine {

using consensus::DeliveryKind;
using consensus::StateExchange;

void Worker::begin_state(const consensus::Delivery& delivery) {
  CHECK(rings_.state != nullptr);
  StateExchange& exchange = *rings_.state;
  const StateParts parts{sessions_, services_};
  if (delivery.kind == DeliveryKind::kInstallState) {
    CHECK(exchange.phase() == StateExchange::Phase::kInstalling &&
          exchange.image().instance == delivery.instance);
    if (saver_ != nullptr) saver_->give_up();
    speculation_.forget();
    installer_ = std::make_unique<StateInstaller>(parts, exchange);
    return;
  }
  CHECK(executed() <= delivery.instance);
  // What lies between concerned others, or nobody.
  executed_.store(raw(delivery.instance), std::memory_order_release);
  if (delivery.kind == DeliveryKind::kSaveState) {
    if (order_ != nullptr) order_->begin(executed(), false);
    saver_ = std::make_unique<StateSaver>(parts, exchange.parts());
  } else if (delivery.kind != DeliveryKind::kPosition) {
    CHECK(exchange.phase() == StateExchange::Phase::kCopying);
    giver_ =
        std::make_unique<StateSaver>(parts, exchange, delivery.kind == DeliveryKind::kCopyState);
  }
}

/// These do some of a copy. False: nothing else may be done in this turn.
bool Worker::go_on(StateSaver& saver, Nanos now) {
  if (saver.copies()) {
    writer_.flush();
    if (!settled(now)) return false;
  }
  saver.step(executed(), {options_.touch_bytes_per_turn, options_.state_bytes_per_turn}, now);
  return !saver.stands_still();
}

bool Worker::save_state(Nanos now) {
  using Phase = consensus::PartExchange::Phase;
  const Phase phase = rings_.state->parts().phase();
  if (phase == Phase::kIdle || (phase == Phase::kWanted && saver_->outdated())) {
    counters_[WorkerCounter::kSavesGivenUp].add(saver_->given_up() ? 1 : 0);
    saver_.reset();
    return true;
  }
  return phase != Phase::kWanted || go_on(*saver_, now);
}

bool Worker::give_state(Nanos now) {
  StateExchange& exchange = *rings_.state;
  if (!go_on(*giver_, now)) return false;
  const bool done = giver_->done();
  if (!done && !giver_->given_up()) return true;
  exchange.stood_still() = giver_->stood_still();
  giver_.reset();
  counters_[WorkerCounter::kStatesCopied].add(done ? 1 : 0);
  exchange.pass(done ? StateExchange::Phase::kCopied : StateExchange::Phase::kRefused);
  return true;
}

/// A command is about to be executed that is not the plain one of a service.
void Worker::note_saved(const Command& command) {
  const std::optional<Parts> parts = parts_of(command);
  if (!parts) return;
  if (parts->conditional) give_up_copies();
  for (std::uint32_t i = 0; i < parts->count; ++i) {
    if (!reads_only(parts_[i].service, parts_[i].body)) note_change(parts_[i], true);
  }
}

/// Those that are made while commands are executed.
void Worker::give_up_copies() {
  if (saver_ != nullptr && !saver_->still()) saver_->give_up();
}

void Worker::end_install(StateInstaller::Outcome outcome) {
  const bool emptied = installer_->emptied();
  if (emptied) {
    std::fprintf(stderr, "error: the state fetched from another replica cannot be installed: %s\n",
                 installer_->status().error().message.c_str());
  }
  const std::vector<LeftOut> left_out = installer_->left_out();
  installer_.reset();
  if (order_ != nullptr) order_->stop();
  // What was still to be read back belonged to the state that is gone.
  if (emptied || outcome == StateInstaller::Outcome::kInstalled) {
    end_restoring();
    end_fetching();
    follow_partitions();
    limits_.apply();
  }
  if (outcome == StateInstaller::Outcome::kRefused) {
    if (emptied) executed_.store(0, std::memory_order_release);
    counters_[WorkerCounter::kStatesRefused].add();
    return rings_.state->pass(StateExchange::Phase::kRefused);
  }
  counters_[WorkerCounter::kStatesInstalled].add();
  idle_.forget_proposal();
  go_on_from(rings_.state->image().instance);
  if (!left_out.empty()) begin_fetching(left_out);
  rings_.state->pass(StateExchange::Phase::kInstalled);
}

}  // namespace annulus::statemachine
