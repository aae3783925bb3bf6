#include "recovery/loader/replay_guard.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch/command_sequence.h"
#include "statemachine/batch/timer_flags.h"

namespace annulus::recovery {

void ReplayGuard::on_order_end(consensus::Instance below) {
  if (std::exchange(knows_order_end_, true)) return;
  options_.old_below = std::min(options_.old_below.value_or(below), below);
}

/// The tick of an entity service runs no code of its author.
bool ReplayGuard::executes(std::span<const std::byte> value,
                           std::span<const std::uint8_t> services) {
  if (scanner_ == nullptr) scanner_ = std::make_unique<statemachine::BatchScanner>();
  for (const statemachine::Command& command : scanner_->commands_of(value)) {
    const statemachine::CommandHeader& header = *command.header;
    if (statemachine::is_read(header) || statemachine::is_tick_flag(header.flags)) continue;
    for (const std::uint8_t service : services) {
      if (statemachine::BatchScanner::may_use(command, service)) return true;
    }
  }
  return false;
}

bool ReplayGuard::admits(consensus::Delivery& delivery, consensus::Instance decided_below) {
  CHECK(is_active() && !is_withholding());
  if (!is_old(delivery.instance)) {
    end(*options_.old_below);
    return true;
  }
  if (delivery.value.noop() || delivery.value.membership() ||
      !executes(delivery.bytes.bytes(), options_.services)) {
    return true;
  }
  // What was only accepted may never be decided, so no peer could reach it.
  const consensus::Instance below =
      std::min(options_.old_below.value_or(decided_below), decided_below);
  needed_root_ = std::max(below, delivery.instance + 1) - 1;
  withheld_ = std::move(delivery);
  return false;
}

std::optional<consensus::Delivery> ReplayGuard::poll(bool has_hope, bool is_alone, Nanos now) {
  CHECK(is_withholding());
  hopeless_since_ = has_hope || !knows_order_end_ ? now : std::min(hopeless_since_, now);
  const bool is_hopeless = (is_alone && knows_order_end_) || now - hopeless_since_ >= kPeerPatience;
  if (!is_old(withheld_->instance)) {
    end(*options_.old_below);
  } else if (is_hopeless && !options_.is_strict) {
    end(consensus::kFirstInstance);
  } else {
    if (is_hopeless && !std::exchange(is_stuck_, true) && options_.on_stuck) options_.on_stuck();
    return std::nullopt;
  }
  return std::exchange(withheld_, std::nullopt);
}

void ReplayGuard::drop_withheld() {
  withheld_.reset();
  hopeless_since_ = kNever;
}

void ReplayGuard::end(consensus::Instance old_below) {
  options_.services.clear();
  if (options_.on_passed) options_.on_passed(old_below);
}

}  // namespace annulus::recovery
