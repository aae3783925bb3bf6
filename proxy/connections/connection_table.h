// The connections of one thread, their epoll set, and the queues of those that have work. Events
// are edge-triggered, so a connection costs no system call when it pauses or resumes. No call but
// release() and move() frees a connection, which the thread does at the end of its turn. Other
// threads hand connections over through a mailbox.
#pragma once

#include <atomic>
#include <cstdint>
#include <mutex>
#include <span>
#include <string>
#include <vector>

#include "dataplane/udp/udp_socket.h"
#include "proxy/connections/connection_queue.h"
#include "proxy/state/thread_state.h"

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

  /// A connection that belongs to no table. It has a socket, an id and no input buffer.
  struct Arrival {
    Connection connection;
    std::string input = {};
  };

  ConnectionTable(ThreadState& state, PerThread<ConnectionTable>& tables)
      : state_(state), tables_(tables) {
    tables.push_back(this);
    connections_.reserve(state.options.connections_max());
  }
  ~ConnectionTable();
  Status open();
  ThreadState& state() const { return state_; }
  /// Returns the tables of all threads.
  std::span<ConnectionTable* const> tables() const { return tables_; }
  void set_close_observer(CloseObserver& observer) { observer_ = &observer; }

  int wait_descriptor() const { return epoll_.get(); }
  /// Makes input on another descriptor wake the thread. That of a listener sets Events::can_accept.
  void watch(int descriptor, bool is_listener = false);
  void unwatch(int descriptor);
  Events poll_events(Nanos now);

  /// Returns every connection that has been used. A connection never changes its address.
  std::span<Connection> all() { return connections_; }
  /// Returns the table of this proxy with the fewest connections. Equal ones take turns.
  ConnectionTable& least_loaded();
  /// Gives a connection to `target`, which may be this table. It is counted in
  /// SharedState::clients_open() already.
  void hand_over(Arrival arrival, ConnectionTable& target, Nanos now);
  /// Gives another table a connection that can_move(), and has nothing pending or unsent.
  void move(Connection& connection, ConnectionTable& target);
  /// Admits the connections that other threads have handed over.
  void admit_arrivals(Nanos now);
  /// Frees a connection whose socket is closed, and whose memory is given back.
  void release(Connection& connection);
  /// Ends the sleep of the table's thread. Any thread may call it.
  void wake();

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
  /// Once a second, this applies the setting `timeout`, and closes the connections that hold much
  /// memory for an unfinished request and do not go on. Call it after poll_events().
  void close_inactive(bool is_short_of_reply_memory, Nanos now);

 private:
  void close_idle(Nanos now);
  void close_stalled(bool is_short_of_reply_memory, Nanos now);
  void post(Arrival arrival);
  void admit(Arrival arrival, Nanos now);
  void vacate(Connection& connection);

  ThreadState& state_;
  const PerThread<ConnectionTable>& tables_;
  std::vector<Connection> connections_;
  std::vector<Connection*> free_;
  ConnectionQueue<&QueueFlags::ready> ready_{state_.options.connections_max()};
  ConnectionQueue<&QueueFlags::dirty> dirty_{state_.options.connections_max()};
  dataplane::Descriptor epoll_;
  std::span<char> input_blocks_;
  CloseObserver* observer_ = nullptr;
  std::size_t chosen_next_ = 0;  // the thread at which least_loaded() begins
  Nanos close_inactive_at_ = 0;

  // Other threads use these.
  alignas(64) std::mutex mailbox_mutex_;
  std::vector<Arrival> mailbox_;
  dataplane::Descriptor wake_event_;
  /// It counts the mailbox too. least_loaded() reads it, and it publishes nothing.
  std::atomic<std::uint32_t> load_{0};
};

}  // namespace annulus::proxy
