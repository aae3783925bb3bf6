// Keys expire by the time that proxies tell the cluster, in the order of commands. A proxy does so
// before a command that may see it, so that an idle cluster stays idle. It asks for the
// store's status when it starts, while commands come, and while its clock is skewed. Before that it
// reads the clock of one key class, which a loading replica answers long before the status.
#include <algorithm>
#include <cstdio>
#include <cstdlib>
#include <string_view>

#include "proxy/proxy.h"

namespace annulus::proxy {
namespace {

/// A key expires so late at most.
constexpr Nanos kTellInterval = 10 * kMillisecond;
/// As long as no key is known to expire: applications that never use expiry should not pay for it.
constexpr Nanos kUnusedInterval = 100 * kMillisecond;
/// Whether a key does is asked so often; sooner while none is known to.
constexpr Nanos kAskInterval = kSecond;
constexpr std::uint64_t kStatusTag = std::uint64_t{1} << 32 | kNone;
constexpr std::uint64_t kRepairTag = std::uint64_t{2} << 32 | kNone;
constexpr std::uint64_t kClockTag = std::uint64_t{3} << 32 | kNone;
/// Proxies on machines that disagree must not keep the cluster busy with repairs.
constexpr Nanos kRepairInterval = 60 * kSecond;

}  // namespace

/// The time goes in the session and the stream of the command that it is for, which must not
/// overtake it. If `session` is null, any session will do.
void Proxy::tell_time(const statemachine::SessionHandle* session, std::uint32_t place,
                      std::uint32_t stream, Nanos now) {
  // What was told to all need not be told to one.
  Nanos& told_at = time_told_at_[std::min<std::size_t>(place, time_told_at_.size() - 1)];
  const bool in_use = expiry_in_use_ || !status_known_ || now - expiry_set_at_ < kSecond;
  const Nanos interval = in_use ? kTellInterval : kUnusedInterval;
  if (now - std::max(told_at, time_told_at_.back()) < interval) return;
  if (sessions_.handles.empty() || !time_.known()) return;
  const statemachine::kv::KvRequest request{.op = statemachine::kv::KvOp::kTime,
                                            .first = time_.now_ms()};
  std::span<std::byte> body;
  // The command will look for a session that takes it in the same way. If none does now, the next
  // command tries again.
  auto outcome = statemachine::SubmitOutcome::kWindowFull;
  const std::size_t choices = session != nullptr ? 1 : sessions_.handles.size();
  for (std::size_t tried = 0; tried < choices; ++tried) {
    const auto chosen = session != nullptr ? *session : sessions_.handles[sessions_.next];
    outcome = client_.submit(place, chosen, options_.services.kv, 0, body_bytes(request), kNone,
                             now, body, options_.deadline, stream);
    if (outcome == statemachine::SubmitOutcome::kAccepted || session != nullptr) break;
    sessions_.next = (sessions_.next + 1) % static_cast<std::uint32_t>(sessions_.handles.size());
  }
  if (outcome != statemachine::SubmitOutcome::kAccepted) return;
  encode(request, body);
  told_at = now;
  counters_[ProxyCounter::kTimesTold].add();
  status_wanted_ |= !in_use || now - status_asked_at_ >= kAskInterval;
}

/// Sends a command of the proxy's own to its key's partition, or to all if it has no key. False if
/// no session takes it now.
bool Proxy::submit_own(const statemachine::kv::KvRequest& request, std::uint64_t tag, Nanos now) {
  std::uint32_t place = statemachine::PartitionMap::kSeveral;
  if (!request.key.empty() && client_.map() != nullptr) {
    placed_.resize(body_bytes(request));
    encode(request, placed_);
    place = client_.map()->place(options_.services.kv, placed_);
  }
  const std::uint8_t flags = read_only(request.op) ? statemachine::kReadOnly : 0;
  for (const statemachine::SessionHandle session : sessions_.handles) {
    std::span<std::byte> body;
    const auto outcome =
        client_.submit(place, session, options_.services.kv, flags, body_bytes(request), tag, now,
                       body, options_.deadline, options_.clients_max);
    if (outcome != statemachine::SubmitOutcome::kAccepted) continue;
    encode(request, body);
    return true;
  }
  return false;
}

/// Publishes the skew of this machine's clock, and asks for the store's status when that is due.
void Proxy::watch_time(Nanos now) {
  if (options_.services.kv == 0) return;
  if (now - skew_checked_at_ >= kAskInterval) {
    skew_checked_at_ = now;
    const auto skew_ms = static_cast<std::uint64_t>(std::abs(time_.skew_ms()));
    counters_[ProxyCounter::kClockSkewSeconds].set(skew_ms / 1'000);
    local_.server().set_skew_ms(time_.skew_ms());
    status_wanted_ |= skew_ms != 0;
  }
  if (status_pending_ || repairing_time_) return;
  if (!status_wanted_ && time_.known() && status_known_ && !room_.wants_status()) return;
  using statemachine::kv::KvOp;
  const auto clock_key = std::as_bytes(std::span{kClockKey});
  const bool sent = !time_.known() && replicas_read_clock_
                        ? submit_own({.op = KvOp::kReadClock, .key = clock_key}, kClockTag, now)
                        : submit_own({.op = KvOp::kStatus}, kStatusTag, now);
  if (!sent) return;
  status_pending_ = true;
  status_wanted_ = false;
  status_asked_at_ = now;
}

void Proxy::learn_time(const statemachine::Completion& completion, Nanos now) {
  namespace kv = statemachine::kv;
  const bool has_clock = completion.tag == kStatusTag || completion.tag == kClockTag;
  if (has_clock) status_pending_ = false;
  if (completion.tag == kClockTag && completion.status == statemachine::CommandStatus::kMalformed) {
    replicas_read_clock_ = false;
  }
  if (completion.tag == kRepairTag) repairing_time_ = false;
  if (completion.status != statemachine::CommandStatus::kOk || completion.tag == kRepairTag) return;
  if (!has_clock) return time_.learn(kv::decode_integer(completion.reply));
  cluster_silent_ = false;
  const auto status = kv::decode_as<kv::KvStatus>(completion.reply);
  time_.learn(status, (now - status_asked_at_) / kMillisecond + 1);
  // Only the status says whether a wrong clock may be repaired, and no key must get an expiry time
  // before that is decided.
  repair_undecided_ = completion.tag == kClockTag && time_.cluster_is_wrong();
  if (completion.tag == kClockTag) return;
  status_known_ = true;
  room_.learn(status, status_asked_at_);
  subscribers_.member().set_store_limit(status.limit_bytes);
  publishers_.set_store_limit(status.limit_bytes);
  expiry_in_use_ = status.expiring != 0;
  local_.set_expiring(status.expiring);
  // While no key has an expiry time, there is nothing for an operator to weigh up.
  repair_wanted_ =
      !expiry_in_use_ && now - time_repaired_at_ >= kRepairInterval && time_.cluster_is_wrong();
}

/// Sets the cluster's calendar time to this machine's. Commands wait until that is done.
void Proxy::repair_time(Nanos now) {
  const std::int64_t offset = time_.offset_to_machine();
  if (!submit_own({.op = statemachine::kv::KvOp::kSetOffset, .first = offset}, kRepairTag, now)) {
    return;
  }
  std::fprintf(stderr,
               "warning: the cluster's clock is %lld s away from the clocks of this proxy and of "
               "the replicas. No key has an expiry time, so the proxy corrects it\n",
               static_cast<long long>(std::abs(time_.skew_ms()) / 1'000));
  time_.set_offset(offset);
  repairing_time_ = true;
  time_repaired_at_ = now;
}

}  // namespace annulus::proxy
