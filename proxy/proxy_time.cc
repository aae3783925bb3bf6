// Keys expire by the time that proxies tell the cluster, in the order of commands. A proxy does so
// before a command that may see it, so that an idle cluster stays idle.
#include <algorithm>

#include "proxy/proxy.h"

namespace annulus::proxy {
namespace {

/// A key expires so late at most.
constexpr Nanos kTellInterval = 10 * kMillisecond;
/// As long as no key is known to expire: applications that never use expiry should not pay for it.
constexpr Nanos kUnusedInterval = 100 * kMillisecond;
/// Whether a key does is asked so often; sooner while none is known to.
constexpr Nanos kAskInterval = kSecond;
constexpr std::uint64_t kAskedTag = std::uint64_t{1} << 32 | kNone;
/// The cluster counts changes, for EXEC, as long as it is told to now and then; and it is for so
/// long after a WATCH.
constexpr Nanos kWatchInterval = 10 * kSecond;
constexpr Nanos kWatchWanted = 300 * kSecond;

}  // namespace

/// In the session and stream of the command that it is for, which must not overtake it; or in
/// nobody's stream.
void Proxy::tell_time(const Connection& connection, std::uint32_t place, std::uint32_t stream,
                      Nanos now) {
  // What was told to all need not be told to one.
  const Told& all = told_.back();
  Told& told = told_[std::min<std::size_t>(place, told_.size() - 1)];
  const Nanos time_told_at = std::max(told.time_at, all.time_at);
  const Nanos watch_told_at = std::max(told.watch_at, all.watch_at);
  const bool in_use = expiry_in_use_ || now - expiry_set_at_ < kSecond;
  const bool watch = now - watch_wanted_at_ < kWatchWanted;
  const bool due = now - time_told_at >= (in_use ? kTellInterval : kUnusedInterval) ||
                   (watch && now - watch_told_at >= kWatchInterval);
  if (!due) return;
  if (sessions_.handles.empty()) return;
  const statemachine::kv::KvRequest request{
      .op = statemachine::kv::KvOp::kTime,
      .flags = static_cast<std::uint8_t>(watch ? statemachine::kv::kWatch : 0),
      .first = time_.now_ms()};
  std::span<std::byte> body;
  // The command will look for a session that takes it in the same way. If none does now, the next
  // command tries again.
  statemachine::SessionHandle session = connection.session;
  auto outcome = statemachine::SubmitOutcome::kWindowFull;
  const std::size_t choices = connection.pending != 0 ? 1 : sessions_.handles.size();
  for (std::size_t tried = 0; tried < choices; ++tried) {
    if (connection.pending == 0) session = sessions_.handles[sessions_.next];
    outcome = client_.submit(place, session, options_.services.kv, 0, body_bytes(request), kNone,
                             now, body, options_.deadline, stream);
    if (outcome == statemachine::SubmitOutcome::kAccepted || connection.pending != 0) break;
    sessions_.next = (sessions_.next + 1) % static_cast<std::uint32_t>(sessions_.handles.size());
  }
  if (outcome != statemachine::SubmitOutcome::kAccepted) return;
  encode(request, body);
  told.time_at = now;
  if (watch) told.watch_at = now;
  counters_[ProxyCounter::kTimesTold].add();
  if (in_use && now - expiry_asked_at_ < kAskInterval) return;
  const statemachine::kv::KvRequest question{.op = statemachine::kv::KvOp::kCountExpiring};
  const auto asked = client_.submit(
      statemachine::PartitionMap::kSeveral, session, options_.services.kv, statemachine::kReadOnly,
      body_bytes(question), kAskedTag, now, body, options_.deadline, options_.clients_max);
  if (asked != statemachine::SubmitOutcome::kAccepted) return;
  encode(question, body);
  expiry_asked_at_ = now;
}

void Proxy::learn_time(const statemachine::Completion& completion) {
  if (completion.status != statemachine::CommandStatus::kOk) return;
  const std::int64_t number = statemachine::kv::decode_integer(completion.reply);
  if (completion.tag != kAskedTag) return time_.learn(number);
  expiry_in_use_ = number > 0;
  local_.set_expiring(static_cast<std::uint64_t>(number));
}

}  // namespace annulus::proxy
