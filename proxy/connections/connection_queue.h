// A queue of connections. A flag in the connection says that it is in the queue, so it is there at
// most once and the queue never fills. An entry may be closed, or reused, by the time it is popped.
#pragma once

#include <bit>
#include <cstdint>
#include <vector>

#include "proxy/connections/connection.h"

namespace annulus::proxy {

template <bool QueueFlags::*kFlag>
class ConnectionQueue {
 public:
  explicit ConnectionQueue(std::uint32_t capacity) : items_(std::bit_ceil(capacity)) {}
  bool empty() const { return head_ == tail_; }
  std::uint32_t size() const { return tail_ - head_; }
  /// Does nothing if the connection is queued already.
  void push(Connection& connection) {
    if (connection.queued.*kFlag) return;
    connection.queued.*kFlag = true;
    items_[tail_++ & (items_.size() - 1)] = &connection;
  }
  Connection& front() const { return *items_[head_ & (items_.size() - 1)]; }
  Connection& pop() {
    Connection& connection = front();
    connection.queued.*kFlag = false;
    ++head_;
    return connection;
  }

 private:
  std::vector<Connection*> items_;
  std::uint32_t head_ = 0;  // both wrap freely
  std::uint32_t tail_ = 0;
};

}  // namespace annulus::proxy
