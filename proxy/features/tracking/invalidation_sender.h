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
#include "proxy/connections/tracker.h"

namespace annulus::proxy {

class InvalidationSender {
 public:
  InvalidationSender(ThreadState& state, PerThread<InvalidationSender>& senders,
                     ConnectionTable& connections, const ReplyMemory& memory, ReplyQueue& replies)
      : state_(state),
        senders_(senders),
        thread_(senders.size()),
        connections_(connections),
        memory_(memory),
        replies_(replies) {
    senders.push_back(this);
  }

  /// Pauses all threads to look for the client. Returns null if none has it.
  std::shared_ptr<RedirectTarget> find_target(std::int64_t id, Nanos now);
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

  std::shared_ptr<RedirectTarget> find_own_target(std::int64_t id);
  void post(const std::shared_ptr<RedirectTarget>& target, std::string names);
  void write(Connection& connection, std::string_view names);
  void push(Connection& connection, std::string_view message);

  ThreadState& state_;
  const PerThread<InvalidationSender>& senders_;
  const std::size_t thread_;  // its own place among them
  ConnectionTable& connections_;
  const ReplyMemory& memory_;
  ReplyQueue& replies_;
  std::map<const Connection*, std::shared_ptr<RedirectTarget>> targets_;

  // Other threads use these.
  std::mutex mailbox_mutex_;
  std::map<std::shared_ptr<RedirectTarget>, Mail> mailbox_;
};

}  // namespace annulus::proxy
