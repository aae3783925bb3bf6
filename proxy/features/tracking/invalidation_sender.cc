#include "proxy/features/tracking/invalidation_sender.h"

#include <utility>

#include "proxy/connections/thread_pause.h"
#include "proxy/protocol/resp/string_writer.h"

namespace annulus::proxy {
namespace {

/// A connection with more queued invalidations than this gets one flush message instead.
constexpr std::size_t kMailBytesMax = 1U << 20U;

}  // namespace

std::shared_ptr<RedirectTarget> InvalidationSender::find_target(std::int64_t id, Nanos now) {
  const ThreadPause pause(connections_, now);
  for (InvalidationSender* sender : senders_) {
    if (auto target = sender->find_own_target(id)) return target;
  }
  return nullptr;
}

std::shared_ptr<RedirectTarget> InvalidationSender::find_own_target(std::int64_t id) {
  for (Connection& connection : connections_.all()) {
    if (!connection.is_listed() || connection.id != static_cast<std::uint64_t>(id)) continue;
    if (!std::exchange(connection.is_redirect_target, true)) {
      const auto& target = targets_[&connection] = std::make_shared<RedirectTarget>();
      target->thread = thread_;
      target->connection = &connection;
    }
    return targets_.at(&connection);
  }
  return nullptr;
}

void InvalidationSender::forget(const Connection& connection) {
  const auto target = targets_.extract(&connection);
  if (!target) return;
  target.mapped()->is_closed = true;
  const std::lock_guard lock(mailbox_mutex_);
  mailbox_.erase(target.mapped());
}

void InvalidationSender::send(Connection& client, std::span<const std::string_view> names) {
  Tracker& tracker = *client.tracker;
  std::string text;
  StringWriter writer(text, true);
  if (tracker.target != nullptr && tracker.target->is_closed) {
    tracker.is_redirect_broken = true;
    writer.push(2);
    writer.bulk("tracking-redir-broken");
    writer.integer(redirect_of(client));
    if (client.resp3) push(client, text);
    return;
  }
  if (!names.empty()) writer.array(names.size());
  for (const std::string_view name : names) writer.bulk(name);
  if (tracker.target == nullptr) {
    if (client.resp3) write(client, text);
  } else if (tracker.target->thread == thread_) {
    write(*tracker.target->connection, text);
  } else {
    senders_[tracker.target->thread]->post(tracker.target, std::move(text));
  }
}

void InvalidationSender::post(const std::shared_ptr<RedirectTarget>& target, std::string names) {
  const std::lock_guard lock(mailbox_mutex_);
  if (!mailbox_.contains(target)) connections_.wake();
  Mail& mail = mailbox_[target];
  mail.bytes += sizeof(std::string) + names.size();
  mail.messages.push_back(std::move(names));
  if (mail.bytes > kMailBytesMax) mail = {std::vector<std::string>(1)};
}

void InvalidationSender::deliver_mail() {
  std::unique_lock lock(mailbox_mutex_);
  const auto mailbox = std::exchange(mailbox_, {});
  lock.unlock();
  for (const auto& [target, mail] : mailbox) {
    if (target->is_closed) continue;
    for (const std::string& names : mail.messages) write(*target->connection, names);
  }
}

/// In RESP2, only a subscriber can tell a message from a reply.
void InvalidationSender::write(Connection& connection, std::string_view names) {
  if (!connection.resp3 && !connection.subscribes()) return;
  std::string message;
  StringWriter writer(message, connection.resp3);
  writer.push(connection.resp3 ? 2 : 3);
  if (!connection.resp3) writer.bulk("message");
  writer.bulk(connection.resp3 ? "invalidate" : "__redis__:invalidate");
  names.empty() ? writer.null() : writer.raw(names);
  state_.counters[ProxyCounter::kInvalidations].add();
  push(connection, message);
}

void InvalidationSender::push(Connection& connection, std::string_view message) {
  if (connection.aborted) return;
  if (memory_.is_too_slow(connection, message.size())) {
    return connections_.abort(connection, ProxyCounter::kCloseSlowSubscriber);
  }
  replies_.send(connection, message);
}

}  // namespace annulus::proxy
