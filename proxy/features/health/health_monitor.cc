#include "proxy/features/health/health_monitor.h"

#include <algorithm>
#include <cstdio>
#include <utility>

namespace annulus::proxy {
namespace {

/// For this long a stopping proxy waits for a moment at which a connection has no request open.
constexpr Nanos kQuietMomentWait = kSecond;
/// A stopping master serves as usual at most this long while other Sentinels still name it.
constexpr Nanos kHandoverWait = 200 * kMillisecond;
/// Celery and RQ pop a job and then record that they have it, often on another connection. So other
/// connections stay open this much longer than those that wait in a blocking command.
constexpr Nanos kJobRecordWait = 500 * kMillisecond;
/// A new connection has this long for READONLY or INFO before a proxy that is cut off closes it.
constexpr Nanos kStrandedGrace = 500 * kMillisecond;
constexpr Nanos kStrandedInterval = 50 * kMillisecond;

/// A blocking command counts as quiet, because its client loses nothing when it is ended.
bool is_quiet(const Connection& connection) {
  return connection.pending == 0 && !connection.readable && connection.input.stored().empty() &&
         !connection.transaction.open() && connection.watched.empty();
}

}  // namespace

HealthMonitor::HealthMonitor(ThreadState& state, statemachine::Client& client,
                             SessionPool& sessions, const ClockSync& clock,
                             ConnectionTable& connections, BlockedCommands& blocked)
    : state_(state),
      client_(client),
      sessions_(sessions),
      clock_(clock),
      connections_(connections),
      blocked_(blocked),
      watch_(state.shared.is_replicated ? &client.order_watch() : nullptr) {}

void HealthMonitor::poll(Nanos now) {
  const Health health = judge();
  // Other threads read it in every turn, so it is written only when it changes.
  if (state_.health.load(std::memory_order_relaxed) != health) {
    state_.health.store(health, std::memory_order_relaxed);
  }
  state_.refuses_commands = health >= Health::kStalled && !state_.options.waits_while_unready;
  if (state_.is_first()) log(proxy_health(state_.shared));
  if (health == Health::kCutOff && state_.refuses_commands &&
      state_.shared.has_alternative.load(std::memory_order_relaxed)) {
    close_stranded(now);
  }
  if (state_.shared.is_stopping.load(std::memory_order_relaxed)) drain(now);
}

Health HealthMonitor::judge() {
  using consensus::OrderState;
  const OrderState order = watch_ != nullptr ? watch_->state() : OrderState::kWorking;
  if (order == OrderState::kCutOff) return Health::kCutOff;
  if (order == OrderState::kStalled) return Health::kStalled;
  if (!has_started_) {
    const auto is_open = [this](auto session) { return client_.session_ready(session); };
    has_started_ = clock_.is_settled() && state_.shared.cluster_settings->is_known &&
                   std::ranges::any_of(sessions_.group(false).handles, is_open);
  }
  return has_started_ ? Health::kReady : Health::kStarting;
}

/// The node itself logs what it waits for at its start.
void HealthMonitor::log(Health health) {
  if (!has_started_ || health == Health::kStarting || health == Health::kStopping) return;
  if (std::exchange(logged_, health) == health) return;
  const std::string_view text = explain(health);
  std::fprintf(stderr, "%sthe proxy at %s %.*s\n",
               health == Health::kReady ? "" : "warning: ", state_.shared.listen_address().c_str(),
               static_cast<int>(text.size()), text.data());
}

/// A client whose connection is closed between two requests sends the next one to another proxy,
/// whereas it would report an error to its application.
void HealthMonitor::drain(Nanos now) {
  stopping_since_ = std::min(stopping_since_, now);
  if (!state_.is_draining && now - stopping_since_ < kHandoverWait &&
      state_.shared.is_named_by_peer.load(std::memory_order_relaxed)) {
    return;
  }
  if (!state_.is_draining) {
    const bool awaits_records = state_.shared.serves_job_queues.load(std::memory_order_relaxed);
    closes_from_ = now + (awaits_records ? kJobRecordWait : 0);
  }
  const bool is_overdue = now - closes_from_ >= kQuietMomentWait;
  // The first turn tells Sentinel's clients and the other proxies, and the next one sends that and
  // closes the Redis port.
  bool has_work = !std::exchange(state_.is_draining, true) || blocked_.has_undelivered();
  for (Connection& connection : connections_.all()) {
    if (!connection.open() || connection.is_sentinel) continue;
    has_work = true;
    if (!is_overdue && !connection.closing && connection.waiter != 0) {
      if (is_quiet(connection) || connection.pipeline.has_written()) {
        blocked_.end_for_stop(connection);
      }
    } else if (is_overdue || connection.closing || (now >= closes_from_ && is_quiet(connection))) {
      connections_.close_after_replies(connection, ProxyCounter::kCloseShutdown);
      connections_.dirty().push(connection);  // No event says that its replies have arrived.
    }
  }
  const bool can_finish = state_.health.load(std::memory_order_relaxed) < Health::kStalled;
  state_.is_drained.store(!has_work || !can_finish, std::memory_order_relaxed);
}

/// Most clients ask a Sentinel again only when their connection breaks. Those that wait for a reply
/// or a message would not even get an error.
void HealthMonitor::close_stranded(Nanos now) {
  if (now < close_stranded_at_) return;
  close_stranded_at_ = now + kStrandedInterval;
  for (Connection& connection : connections_.all()) {
    const bool stays = connection.is_sentinel || connection.stale_reads ||
                       now - connection.opened_at < kStrandedGrace;
    if (connection.open() && !stays) connections_.abort(connection, ProxyCounter::kCloseCutOff);
  }
}

}  // namespace annulus::proxy
