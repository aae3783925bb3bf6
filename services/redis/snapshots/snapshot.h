// The keys and function libraries of one replica at one instant. Taking it only freezes the
// segments. A thread of its own then loads one key class at a time into a private table, as a
// restart would, and writes the keys into chunks. No worker waits for that, however large a key is.
#pragma once

#include <atomic>
#include <cstdint>
#include <string>
#include <thread>
#include <vector>

#include "services/redis/keyspace.h"
#include "services/redis/snapshots/chunk_queue.h"
#include "services/redis/snapshots/frozen_segments.h"

namespace annulus::statemachine::kv::redis {

class Snapshot {
 public:
  /// `keys` belong to a command that has all classes of the replica to itself.
  Snapshot(FrozenSegments& frozen, Keyspace& keys, ChunkQueue::Clock::duration lease);
  Snapshot(const Snapshot&) = delete;
  Snapshot& operator=(const Snapshot&) = delete;
  /// Waits for the thread.
  ~Snapshot();

  Status start();
  ChunkQueue& chunks() { return chunks_; }
  /// Whether the queue is closed and the thread has freed its memory.
  bool has_ended() const { return has_ended_.load(std::memory_order_acquire); }

 private:
  struct FrozenClass {
    std::uint32_t key_class = 0;
    KvClassClock clock;
    std::vector<FrozenSegments::Reference> segments;
  };

  void run();
  Status write_all();
  Status load(FrozenClass& frozen, KvTable& table, KvTable::Owner& owner);
  // These return false once the queue is closed.
  bool write_class(std::uint32_t key_class, Keyspace& keys);
  bool write_piece(std::int64_t database, std::string_view name, std::int64_t expiry_ms,
                   bool is_last, std::string_view payload);
  bool flush();

  FrozenSegments& frozen_;
  // After start(), only the thread uses the members up to `chunk_`.
  const std::uint8_t service_;
  const Rules level_rules_;
  const bool is_placed_by_tag_;
  const TagRules* const rules_;  // The service keeps every list of rules that it has had.
  std::uint64_t class_bytes_max_ = 0;
  std::vector<FrozenClass> classes_;
  std::vector<std::string> libraries_;
  ChunkQueue::Chunk chunk_;
  ChunkQueue chunks_;
  std::atomic<bool> has_ended_{false};  // The store in run() pairs with has_ended().
  std::thread thread_;
};

}  // namespace annulus::statemachine::kv::redis
