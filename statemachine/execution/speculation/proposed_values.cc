#include "statemachine/execution/speculation/proposed_values.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

constexpr int kCreditMax = 16;
/// A cancellation wastes the work and then undoes it, so it costs more than a confirmation gains.
constexpr int kCancellationCost = 4;
constexpr std::uint32_t kPausedValues = 64;
/// If only reads are speculated, none is expected after so many values with writes.
constexpr std::uint32_t kValuesWithoutReadsMax = 64;
/// With more commands than this in flight, they mostly wait for the workers and not for the order.
/// Speculation would then only cost throughput, since it executes one command at a time.
constexpr std::uint32_t kUndecidedCommandsMax = 256;
/// Speculation uses idle time. A replica that has had none for so many values would only pay for
/// it.
constexpr std::uint32_t kValuesWithoutIdleMax = 16;

std::uint32_t commands_in(const consensus::Delivery& delivery) {
  if (delivery.bytes.size() < sizeof(BatchHeader)) return 0;
  return reinterpret_cast<const BatchHeader*>(delivery.bytes.data())->count;
}

}  // namespace

ProposedValues::ProposedValues(Speculate speculate, const SpeculationTrial& trial,
                               std::uint32_t published_max)
    : speculate_(speculate),
      trial_(trial),
      published_max_(published_max),
      credit_(kCreditMax),
      values_since_reads_(kValuesWithoutReadsMax) {
  update_wanted();
}

void ProposedValues::add(consensus::Delivery&& delivery, Nanos now) {
  if (!wanted_.load(std::memory_order_relaxed) || values_.size() >= 2 * published_max_) return;
  std::uint32_t commands = commands_in(delivery);
  for (const consensus::Delivery& value : values_) commands += commands_in(value);
  if (commands > kUndecidedCommandsMax) {
    paused_for_values_ = kPausedValues;
    return update_wanted();
  }
  moved_at_ = now;
  values_.push_back(std::move(delivery));
}

/// The instance must be the same too, because services have seen it in Replies::instance().
bool ProposedValues::confirm(const consensus::Delivery& decided) {
  if (published_ == 0 || values_.front().value != decided.value ||
      values_.front().instance != decided.instance) {
    return false;
  }
  values_.pop_front();
  --published_;
  credit_ = std::min(credit_ + 1, kCreditMax);
  return true;
}

void ProposedValues::on_cancelled() {
  published_ = 0;
  is_blocked_ = false;
  credit_ -= kCancellationCost;
  if (credit_ > 0) return;
  credit_ = 2 * kCancellationCost;
  paused_for_values_ = kPausedValues;
  clear();
  update_wanted();
}

void ProposedValues::on_decided(consensus::Instance instance, bool only_reads) {
  if (speculate_ == Speculate::kNothing) return;
  if (published_ == 0) is_blocked_ = false;
  while (published_ == 0 && !values_.empty() && values_.front().instance <= instance) {
    values_.pop_front();
  }
  values_since_reads_ = only_reads ? 0 : std::min(values_since_reads_ + 1, kValuesWithoutReadsMax);
  values_since_idle_ = std::min(values_since_idle_ + 1, kValuesWithoutIdleMax);
  if (paused_for_values_ != 0) --paused_for_values_;
  update_wanted();
}

void ProposedValues::clear() {
  values_.clear();
  is_blocked_ = false;
}

void ProposedValues::update_wanted() {
  const bool expects_work =
      speculate_ == Speculate::kEverything ||
      (speculate_ == Speculate::kReads && values_since_reads_ < kValuesWithoutReadsMax);
  const bool wanted =
      expects_work && paused_for_values_ == 0 && values_since_idle_ < kValuesWithoutIdleMax;
  if (wanted != wanted_.load(std::memory_order_relaxed)) {
    wanted_.store(wanted, std::memory_order_relaxed);
  }
}

}  // namespace annulus::statemachine
