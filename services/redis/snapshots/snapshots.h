// The snapshots that one replica holds for exports, by their tokens. They are no part of the
// replicated state. KvService owns this, and any of its workers may call it.
#pragma once

#include <chrono>
#include <list>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "services/redis/snapshots/frozen_segments.h"

namespace annulus::statemachine::kv::redis {

class Keyspace;
class Output;
class Snapshot;

class Snapshots {
 public:
  /// Each may come to hold as much memory as the store.
  static constexpr std::size_t kOpenMax = 4;

  explicit Snapshots(SegmentStore& segments);
  ~Snapshots();

  /// Takes a snapshot, and returns its token or the error for the client. As an internal key, the
  /// token lies in one of the classes of `keys`, which routes later commands to this group.
  Result<std::string> begin(Keyspace& keys, std::chrono::milliseconds lease);
  /// See ChunkQueue::read().
  void read(std::string_view token, std::optional<std::uint64_t> chunk, Output& reply);
  void end(std::string_view token, Output& reply);

 private:
  struct Entry {
    std::string token;
    std::unique_ptr<Snapshot> snapshot;
  };

  bool make_room();

  FrozenSegments frozen_;
  std::mutex mutex_;
  std::list<Entry> entries_;  // The oldest comes first.
};

}  // namespace annulus::statemachine::kv::redis
