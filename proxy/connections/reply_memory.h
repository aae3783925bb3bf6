// The memory for the replies of one thread's connections: how much each may hold, and who is closed
// when it runs short. Clients may send everything before they read, so nobody is closed only for
// being slow. A connection whose replies fill its share is not read any further, as in TCP.
// The limit is that of the whole proxy: what other threads use counts as taken, a turn late.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "proxy/connections/connection_table.h"

namespace annulus::proxy {

/// A subscriber with more unread output is closed. While reply memory is short, the limit is a 32nd
/// of this.
constexpr std::uint64_t kSubscriberOutputBytesMax = std::uint64_t{32} << 20U;

class ReplyMemory {
 public:
  ReplyMemory(ThreadState& state, ConnectionTable& connections)
      : state_(state), connections_(connections) {}

  ChunkPool& chunks() { return chunks_; }
  bool is_short() const;
  /// Returns whether there is room for the reply to another command. If not, it may pause the
  /// connection until there is.
  bool admits_command(Connection& connection);
  bool fits_long_reply(const Connection& connection, std::uint64_t bytes) const;
  /// Returns whether a subscriber has too much unread output for a further message.
  bool is_too_slow(const Connection& connection, std::size_t message_bytes) const;

  /// Estimates a reply that probably has at most `bytes_max`, for Slot::reply_units. The result is
  /// 0 if the reply has no more than one or two values.
  static std::uint8_t reply_units(const Connection& connection, std::uint32_t bytes_max);
  /// Adapts the estimates to a reply for which reply_units() has returned `units`.
  void note_reply(Connection& connection, std::uint8_t units, std::size_t reply_bytes);
  /// A longer value is fetched only when there is room, so it need not slow all connections down.
  void note_value(std::uint32_t bytes) {
    if (bytes <= statemachine::kReplyBytesMax) longest_value_ = std::max(longest_value_, bytes);
  }
  /// The kernel takes no more of the connection's replies.
  void note_stall(Connection& connection, Nanos now);

  void poll(Nanos now) {
    share_usage();
    close_stalled(now);
    resume_paused();
  }
  Nanos deadline() const;

 private:
  struct Stall {
    Nanos since;
    std::uint64_t id;
    std::uint64_t bytes_delivered;
  };

  std::uint32_t free_chunks() const {
    return std::max(chunks_.available(), used_by_others_) - used_by_others_;
  }
  std::uint64_t free_bytes() const { return std::uint64_t{free_chunks()} * Chunk::kBytes; }
  void share_usage();
  std::uint64_t unread_bytes_max() const;
  void close_stalled(Nanos now);
  void resume_paused();

  ThreadState& state_;
  ConnectionTable& connections_;
  ChunkPool chunks_{state_.options.output_chunks};
  std::uint32_t reported_chunks_ = 0;  // its part of SharedState::reply_chunks_used
  std::uint32_t used_by_others_ = 0;
  std::uint32_t longest_value_ = kOrdinaryValueBytes;  // that was ever sent or received, roughly
  ConnectionQueue<&QueueFlags::stalled> stalled_{state_.options.connections_max()};
  std::vector<Stall> stalls_{state_.options.connections_max()};  // by Connection::index
  ConnectionQueue<&QueueFlags::paused> paused_{state_.options.connections_max()};
  std::uint32_t paused_free_ = 0;  // the fewest free chunks since connections were last resumed
};

}  // namespace annulus::proxy
