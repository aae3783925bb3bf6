#include "proxy/cluster/cluster_time.h"

#include <algorithm>
#include <cstdlib>
#include <ctime>

namespace annulus::proxy {
namespace {

std::int64_t read_ms(clockid_t clock) {
  timespec time{};
  CHECK(clock_gettime(clock, &time) == 0);
  return time.tv_sec * 1'000 + time.tv_nsec / 1'000'000;
}

}  // namespace

Clocks Clocks::read() { return {read_ms(CLOCK_REALTIME), read_ms(CLOCK_BOOTTIME)}; }

std::int64_t ClusterTime::now_ms(const Clocks& clocks) {
  if (!known()) return 0;
  const std::int64_t ahead = clocks.calendar + offset_ms_ - (ordered_base_ + clocks.steady);
  if (ahead > 0 && ahead <= kToleranceMs) ordered_base_ += ahead;
  return std::clamp<std::int64_t>(ordered_base_ + clocks.steady, 1, statemachine::kv::kTimeMax);
}

void ClusterTime::learn(std::int64_t ordered_ms, const Clocks& clocks) {
  // Steady clocks tick at different moments. Without the 1, two proxies would push each other ahead
  // by the rounding error each time.
  ordered_base_ = std::max(ordered_base_, ordered_ms - clocks.steady - 1);
}

void ClusterTime::learn(const statemachine::kv::KvStatus& status, std::int64_t delay_ms,
                        const Clocks& clocks) {
  offset_ms_ = static_cast<std::int64_t>(status.offset.get());
  learn(static_cast<std::int64_t>(status.time.get()), clocks);
  // The replica read its clock at some point of the delay: take the one that suits this machine.
  const auto read = static_cast<std::int64_t>(status.replica_time.get());
  const std::int64_t witness =
      read == 0 ? clocks.calendar : std::clamp(clocks.calendar, read, read + delay_ms);
  witness_bases_[answers_++ % kWitnesses] = witness - clocks.steady;
  if (answers_ != kWitnesses) return;
  // The cluster's clock pauses while no command comes. The earliest reading says for how long,
  // so that no single machine can make keys expire early.
  // This machine's own clock counts too, since one replica may have given all answers.
  const std::int64_t earliest =
      std::min(std::ranges::min(witness_bases_), clocks.calendar - clocks.steady);
  ordered_base_ = std::max(ordered_base_, earliest + offset_ms_);
}

std::int64_t ClusterTime::skew_ms(const Clocks& clocks) {
  if (!known()) return 0;
  const std::int64_t skew = clocks.calendar + offset_ms_ - now_ms(clocks);
  return std::abs(skew) > kToleranceMs ? skew : 0;
}

bool ClusterTime::cluster_is_wrong(const Clocks& clocks) {
  return skew_ms(clocks) != 0 && std::ranges::all_of(witness_bases_, [&](std::int64_t base) {
           return std::abs(base + clocks.steady - clocks.calendar) <= kToleranceMs;
         });
}

}  // namespace annulus::proxy
