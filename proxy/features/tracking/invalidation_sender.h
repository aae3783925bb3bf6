// Writes invalidation messages to the tracking clients of one thread, or to the connections that
// they redirect them to. Those may belong to another thread, whose sender then gets the messages
// through its mailbox. A connection that cannot take a message is closed.
#pragma once

#include <atomic>
#include <map>
#include <memory>
#include <mutex>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "proxy/connections/reply_memory.h"
#include "proxy/connections/reply_queue.h"

namespace annulus::proxy {

class InvalidationSender;

/// A connection that gets the messages of others. It stays on its thread.
struct RedirectTarget {
  InvalidationSender* sender = nullptr;
  Connection* connection = nullptr;  // Only the sender's thread uses it.
  /// InvalidationSender::forget() stores it, and send() loads it. It publishes nothing.
  std::atomic<bool> is_closed{false};
};

class InvalidationSender {
 public:
  InvalidationSender(ThreadState& state, ConnectionTable& connections, const ReplyMemory& memory,
                     ReplyQueue& replies)
      : state_(state), connections_(connections), memory_(memory), replies_(replies) {}

  /// Returns null unless this thread has the client. Other threads need a ThreadPause.
  std::shared_ptr<RedirectTarget> find_target(std::int64_t id);
  /// Call it when a connection is closed.
  void forget(const Connection& connection);

  /// Tells a tracking client to drop these keys, or everything if there are none.
  void send(Connection& client, std::span<const std::string_view> names);
  bool has_targets() const { return !targets_.empty(); }
  void deliver_mail();

 private:
  /// Each message is an array of names in RESP, or empty for all keys.
  struct Mail {
    std::vector<std::string> messages;
    std::size_t bytes = 0;
  };

  void post(const std::shared_ptr<RedirectTarget>& target, std::string names);
  void write(Connection& connection, std::string_view names);
  void push(Connection& connection, std::string_view message);

  ThreadState& state_;
  ConnectionTable& connections_;
  const ReplyMemory& memory_;
  ReplyQueue& replies_;
  std::map<const Connection*, std::shared_ptr<RedirectTarget>> targets_;

  // Other threads use these.
  std::mutex mailbox_mutex_;
  std::map<std::shared_ptr<RedirectTarget>, Mail> mailbox_;
};

}  // namespace annulus::proxy
