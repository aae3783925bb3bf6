#include "proxy/debugging/monitors.h"

#include <utility>

#include "proxy/debugging/monitor_line.h"

namespace annulus::proxy {
namespace {

/// An inbox with more than this takes no further line, and its monitors are closed.
constexpr std::size_t kInboxBytesMax = kSubscriberOutputBytesMax;

}  // namespace

bool Monitors::add(Connection& connection) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return false;
  if (std::exchange(connection.is_monitor, true)) return true;  // Redis does not answer either.
  deliver();  // Earlier commands are not for this monitor.
  receivers_.push_back(&connection);
  has_receivers_ = true;
  for (ThreadState* thread : state_.shared.threads) ++thread->observers;
  replies_.answer_ok(connection);
  return true;
}

void Monitors::forget(Connection& connection) {
  if (!std::exchange(connection.is_monitor, false)) return;
  std::erase(receivers_, &connection);
  has_receivers_ = !receivers_.empty();
  for (ThreadState* thread : state_.shared.threads) --thread->observers;
  if (receivers_.empty()) deliver();  // This frees the inbox.
}

void Monitors::show(const Connection& client, const CommandInfo& command,
                    redis::Arguments arguments) {
  if (command.has(redis::kAdmin)) return;  // ACL SETUSER and CONFIG SET may have passwords.
  std::string line;
  for (const ThreadState* thread : state_.shared.threads) {
    if (!thread->monitors->has_receivers_) continue;
    if (line.empty()) line = monitor_line(state_.unix_time_us(), client, command, arguments);
    if (thread->monitors->post(line) && thread != &state_) thread->connections->wake();
  }
}

bool Monitors::post(std::string_view line) {
  const std::lock_guard lock(inbox_mutex_);
  const bool was_empty = inbox_.empty();
  if (inbox_.size() <= kInboxBytesMax) inbox_ += line;
  return was_empty;
}

void Monitors::deliver() {
  std::string lines;
  {
    const std::lock_guard lock(inbox_mutex_);
    lines.swap(inbox_);
  }
  if (lines.empty()) return;
  for (Connection* const receiver : receivers_) {
    if (receiver->closing) continue;
    if (lines.size() > kInboxBytesMax || memory_.is_too_slow(*receiver, lines.size())) {
      connections_.abort(*receiver, ProxyCounter::kCloseSlowMonitor);
    } else {
      replies_.send(*receiver, lines);
    }
  }
}

}  // namespace annulus::proxy
