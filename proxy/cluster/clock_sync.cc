#include "proxy/cluster/clock_sync.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <cstdlib>
#include <utility>

namespace annulus::proxy {
namespace {

using statemachine::kv::KvOp;

/// A key expires at most this late.
constexpr Nanos kTellInterval = 10 * kMillisecond;
/// This applies while no key is known to expire, so that applications without expiry pay less.
constexpr Nanos kUnusedInterval = 100 * kMillisecond;
/// The status says whether any key expires. It is asked for sooner while none is known to.
constexpr Nanos kAskInterval = kSecond;
/// Proxies on machines that disagree must not keep the cluster busy with repairs.
constexpr Nanos kRepairInterval = 60 * kSecond;
constexpr std::uint64_t kTimeTag = kNone;
constexpr std::uint64_t kStatusTag = std::uint64_t{1} << 32 | kNone;
constexpr std::uint64_t kRepairTag = std::uint64_t{2} << 32 | kNone;
constexpr std::uint64_t kClockTag = std::uint64_t{3} << 32 | kNone;

}  // namespace

void ClockSync::tell_time(const statemachine::SessionHandle* session, std::uint32_t place,
                          std::uint32_t stream, Nanos now) {
  const bool in_use = may_have_expiry_ || now - expiry_set_at_ < kSecond;
  const Nanos due_before = now - (in_use ? kTellInterval : kUnusedInterval);
  if (told_at_.back() > due_before) return;  // All partitions were told.
  Nanos& told_at = told_at_[std::min<std::size_t>(place, told_at_.size() - 1)];
  if (told_at > due_before || !send_time(session, place, stream, now)) return;
  told_at = now;
  state_.counters[ProxyCounter::kTimesTold].add();
  status_wanted_ |= !in_use || now - status_asked_at_ >= kAskInterval;
}

/// The command will look for a session in the same order. If none takes the time now, the next
/// command tries again.
bool ClockSync::send_time(const statemachine::SessionHandle* session, std::uint32_t place,
                          std::uint32_t stream, Nanos now) {
  SessionPool::Group& group = sessions_.group(false);
  if (!time_.known()) return false;
  const statemachine::kv::KvRequest request{
      .op = KvOp::kTime,
      // ExpirySweeper then removes the keys, with their events.
      .flags = (state_.events & redis::kExpiredEvents) != 0
                   ? std::uint8_t{statemachine::kv::kNoSweep}
                   : std::uint8_t{0},
      .first = time_.now_ms()};
  for (std::size_t tried = 0; tried < group.handles.size(); ++tried, group.advance()) {
    std::span<std::byte> body;
    const auto outcome = client_.submit(place, session != nullptr ? *session : group.current(),
                                        state_.options.services.kv, 0, body_bytes(request),
                                        kTimeTag, now, body, state_.options.deadline, stream);
    const bool is_accepted = outcome == statemachine::SubmitOutcome::kAccepted;
    if (is_accepted) encode(request, body);
    if (is_accepted || session != nullptr) return is_accepted;
  }
  return false;
}

/// Sends a request to its key's partition, or to all if it has no key.
bool ClockSync::submit(const statemachine::kv::KvRequest& request, std::uint64_t tag, Nanos now) {
  std::array<std::byte, 128> memory{};
  CHECK(body_bytes(request) <= memory.size());
  const auto body = std::span(memory).first(body_bytes(request));
  encode(request, body);
  const std::uint32_t place = request.key.empty() || client_.map() == nullptr
                                  ? statemachine::PartitionMap::kSeveral
                                  : client_.map()->place(state_.options.services.kv, body);
  return sessions_.submit_own(place, read_only(request.op) ? statemachine::kReadOnly : 0, body, tag,
                              now);
}

void ClockSync::poll(bool needs_status, Nanos now) {
  if (state_.options.services.kv == 0) return;
  if (now - skew_checked_at_ >= kAskInterval) {
    skew_checked_at_ = now;
    state_.skew_ms = time_.skew_ms();
    if (state_.is_first()) {  // The threads' counters are added up.
      state_.counters[ProxyCounter::kClockSkewSeconds].set(
          static_cast<std::uint64_t>(std::abs(state_.skew_ms)) / 1'000);
    }
    status_wanted_ |= state_.skew_ms != 0;
  }
  if (status_pending_ || repairing_) return;
  if (!status_wanted_ && time_.known() && status_known_ && !needs_status) return;
  const auto key = std::as_bytes(std::span{kProbeKey});
  status_pending_ = !time_.known() && replicas_read_clock_
                        ? submit({.op = KvOp::kReadClock, .key = key}, kClockTag, now)
                        : submit({.op = KvOp::kStatus}, kStatusTag, now);
  if (!status_pending_) return;
  status_wanted_ = false;
  status_asked_at_ = now;
}

std::optional<statemachine::kv::KvStatus> ClockSync::on_answer(
    const statemachine::Completion& completion, Nanos now) {
  namespace kv = statemachine::kv;
  const bool is_ok = completion.status == statemachine::CommandStatus::kOk;
  if (completion.tag == kTimeTag && is_ok) time_.learn(kv::decode_integer(completion.reply));
  if (completion.tag == kRepairTag) repairing_ = false;
  if (completion.tag != kStatusTag && completion.tag != kClockTag) return std::nullopt;
  status_pending_ = false;
  if (completion.tag == kClockTag && completion.status == statemachine::CommandStatus::kMalformed) {
    replicas_read_clock_ = false;
  }
  if (!is_ok) return std::nullopt;
  sessions_.set_cluster_silent(false);
  const auto status = kv::decode_as<kv::KvStatus>(completion.reply);
  time_.learn(status, (now - status_asked_at_) / kMillisecond + 1);
  // Only the status says whether a wrong clock may be repaired, and no key must get an expiry time
  // before that is decided.
  repair_undecided_ = completion.tag == kClockTag && time_.cluster_is_wrong();
  if (completion.tag == kClockTag) return std::nullopt;
  status_known_ = true;
  state_.expiring_keys = status.expiring;
  may_have_expiry_ = status.expiring != 0;
  // While no key has an expiry time, a repair does no harm and needs no operator.
  repair_wanted_ =
      !may_have_expiry_ && now - repaired_at_ >= kRepairInterval && time_.cluster_is_wrong();
  return status;
}

void ClockSync::repair_if_wanted(Nanos now) {
  if (!std::exchange(repair_wanted_, false)) return;
  const std::int64_t offset = time_.offset_to_machine();
  if (!submit({.op = KvOp::kSetOffset, .first = offset}, kRepairTag, now)) return;
  std::fprintf(stderr,
               "warning: the cluster's clock is %lld s away from the clocks of this proxy and of "
               "the replicas. No key has an expiry time, so the proxy corrects it\n",
               static_cast<long long>(std::abs(time_.skew_ms()) / 1'000));
  time_.set_offset(offset);
  repairing_ = true;
  repaired_at_ = now;
}

}  // namespace annulus::proxy
