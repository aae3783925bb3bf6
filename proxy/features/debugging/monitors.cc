#include "proxy/features/debugging/monitors.h"

#include <algorithm>
#include <utility>

#include "proxy/features/debugging/monitor_line.h"

namespace annulus::proxy {
namespace {

/// An inbox with more than this takes no further line, and its monitors are closed.
constexpr std::size_t kInboxBytesMax = kSubscriberOutputBytesMax;

}  // namespace

bool Monitors::add(Connection& connection) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return false;
  if (std::exchange(connection.is_monitor, true)) return true;  // Redis does not answer either.
  {
    const std::lock_guard lock(inbox_mutex_);
    receivers_.push_back({&connection, held_.size() + inbox_.size()});
  }
  has_receivers_ = true;
  for (ThreadState* thread : state_.shared.threads) ++thread->observers;
  replies_.answer_ok(connection);
  return true;
}

void Monitors::forget(Connection& connection) {
  if (!std::exchange(connection.is_monitor, false)) return;
  std::erase_if(receivers_, [&](const Receiver& each) { return each.connection == &connection; });
  has_receivers_ = !receivers_.empty();
  for (ThreadState* thread : state_.shared.threads) --thread->observers;
  if (!receivers_.empty()) return;
  const std::lock_guard lock(inbox_mutex_);
  std::string().swap(inbox_);
  std::string().swap(held_);
}

void Monitors::show(const Connection& client, const CommandInfo& command,
                    redis::Arguments arguments) {
  if (command.has(redis::kAdmin)) return;  // ACL SETUSER and CONFIG SET may have passwords.
  std::string line;
  for (Monitors* each : all_) {
    if (!each->has_receivers_) continue;
    if (line.empty()) line = monitor_line(state_.unix_time_us(), client, command, arguments);
    if (each->post(line) && each != this) each->connections_.wake();
  }
}

bool Monitors::post(std::string_view line) {
  const std::lock_guard lock(inbox_mutex_);
  const bool was_empty = inbox_.empty();
  if (inbox_.size() <= kInboxBytesMax) inbox_ += line;
  return was_empty;
}

void Monitors::deliver() {
  if (!held_.empty() && settings_.is_confirmed(held_ticket_)) send_held();
  if (!held_.empty()) return;
  {
    const std::lock_guard lock(inbox_mutex_);
    held_.swap(inbox_);
  }
  if (held_.empty()) return;
  held_ticket_ = state_.shared.settings_readings.take_ticket();
  settings_.is_confirmed(held_ticket_) ? send_held() : settings_.request_reading();
}

void Monitors::send_held() {
  const std::string held = std::exchange(held_, {});
  for (auto& [receiver, skipped_bytes] : receivers_) {
    const std::size_t skipped = std::min(skipped_bytes, held.size());
    skipped_bytes -= skipped;
    const std::string_view lines = std::string_view(held).substr(skipped);
    if (receiver->closing) continue;
    if (held.size() > kInboxBytesMax || memory_.is_too_slow(*receiver, lines.size())) {
      connections_.abort(*receiver, ProxyCounter::kCloseSlowMonitor);
    } else if (!lines.empty()) {
      replies_.send(*receiver, lines);
    }
  }
}

}  // namespace annulus::proxy
