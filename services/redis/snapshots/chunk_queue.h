// Hands the chunks of one snapshot from the thread that writes them to the workers that answer
// reads. It also has the snapshot's lease, which every read renews.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <mutex>
#include <optional>
#include <string>

#include "dataplane/result.h"
#include "services/redis/output.h"

namespace annulus::statemachine::kv::redis {

class ChunkQueue {
 public:
  using Clock = std::chrono::steady_clock;
  struct Chunk {
    std::uint64_t values = 0;
    std::string resp;
  };

  explicit ChunkQueue(Clock::duration lease) : lease_(lease) {}

  // These are for the writing thread.
  /// Waits for room. Returns false once the queue is closed.
  bool push(Chunk chunk);
  /// Says that no chunk follows, and waits until the queue is closed.
  void finish(const Status& outcome);

  // These never wait for the writing thread to make progress.
  /// Replies with a chunk, and drops the earlier ones. Without a number it only renews the lease.
  void read(std::optional<std::uint64_t> number, Output& reply);
  void close();
  bool is_open() const;
  bool was_read() const;

 private:
  static constexpr std::size_t kChunksMax = 4;

  /// Waits for a change, and closes the queue when the lease has run out.
  void wait(std::unique_lock<std::mutex>& lock);

  const Clock::duration lease_;
  mutable std::mutex mutex_;
  std::condition_variable changed_;
  Clock::time_point lease_end_ = Clock::now() + lease_;
  std::deque<Chunk> chunks_;
  std::uint64_t first_number_ = 0;
  std::optional<Status> outcome_;
  bool is_open_ = true;
  bool was_read_ = false;
};

}  // namespace annulus::statemachine::kv::redis
