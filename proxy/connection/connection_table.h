// The connections of one thread, their epoll set, and the queues of those that have work. Events
// are edge-triggered, so a connection costs no system call when it pauses or resumes. No call but
// release() frees a connection, which the thread does at the end of its turn.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "proxy/connection/connection_queue.h"
#include "proxy/shared_state.h"

namespace annulus::proxy {

/// Describes `errno` as the reason why `what` has failed.
Error system_error(const std::string& what, const std::string& fix);

class ConnectionTable {
 public:
  class CloseObserver {
   public:
    /// A connection with a blocking command takes no more commands.
    virtual void on_closing(Connection& connection) = 0;

   protected:
    ~CloseObserver() = default;
  };
  struct Events {
    std::uint32_t count = 0;
    bool can_accept = false;
  };

  explicit ConnectionTable(SharedState& shared) : shared_(shared) {}
  ~ConnectionTable();
  Status open();
  void set_close_observer(CloseObserver& observer) { observer_ = &observer; }

  int wait_descriptor() const { return epoll_.get(); }
  /// Makes input on another descriptor wake the thread. That of a listener sets Events::can_accept.
  void watch(int descriptor, bool is_listener = false);
  void unwatch(int descriptor);
  Events poll_events();

  std::span<Connection> all() { return connections_; }
  std::size_t free_count() const { return free_.size(); }
  /// There must be a free connection.
  Connection& admit(int descriptor, Nanos now);
  /// Frees a connection whose socket is closed and whose memory is given back.
  void release(Connection& connection);

  /// These connections have input to look at.
  auto& ready() { return ready_; }
  /// These connections have replies to send, or are to be closed.
  auto& dirty() { return dirty_; }
  bool has_work() const { return !ready_.empty() || !dirty_.empty(); }

  /// Ends Connection::parked, so that its next command is read.
  void resume(Connection& connection) {
    connection.parked = false;
    dirty_.push(connection);
  }
  void close_after_replies(Connection& connection, ProxyCounter reason);
  /// Closes the connection at the end of the turn, without sending what is left.
  void abort(Connection& connection, ProxyCounter reason);

 private:
  SharedState& shared_;
  std::vector<Connection> connections_{shared_.options.clients_max};
  std::vector<Connection*> free_;
  ConnectionQueue<&QueueFlags::ready> ready_{shared_.options.clients_max};
  ConnectionQueue<&QueueFlags::dirty> dirty_{shared_.options.clients_max};
  dataplane::Descriptor epoll_;
  std::span<char> input_blocks_;
  CloseObserver* observer_ = nullptr;
};

}  // namespace annulus::proxy
