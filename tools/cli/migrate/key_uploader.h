// Writes and deletes keys through a proxy in pipelined batches, for `annulus import`.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "services/rdb/file_reader.h"
#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

/// What to do about a full store, as the end of a message.
constexpr std::string_view kRaiseMemoryAdvice =
    "raise memory_mb in [[services]] and restart the replicas one at a time (--memory-mb for "
    "'annulus dev'), or run CONFIG SET maxmemory 0 if the limit was lowered that way";

/// It must not be used after a failure.
class KeyUploader {
 public:
  /// A write is admitted by an upper bound of its size, so keys that filled the store do not all
  /// fit in again. Those that are put back may therefore use the headroom above the memory limit.
  enum class Room : std::uint8_t { kBelowLimit, kWithHeadroom };

  KeyUploader(RedisPort& port, Room room) : port_(port), room_(room) {}

  /// Takes what a PieceCutter delivers.
  Status add(const rdb::FileKey& key, const std::string& payload, bool is_first, bool is_last);
  Status remove(const rdb::FileKey& key);
  /// Sends what is queued, and waits for all replies.
  Status flush();

 private:
  /// The name of a command, its key, and its other arguments.
  using Command = std::vector<std::string>;

  Status queue(std::uint64_t database, Command command);
  /// Returns the commands that were refused for lack of memory.
  Result<std::vector<Command>> execute(std::vector<Command> commands, bool uses_headroom);
  std::string key_of(const Command& command) const;

  RedisPort& port_;
  Room room_;
  std::optional<std::uint64_t> database_;
  std::vector<Command> queued_;
  std::size_t queued_bytes_ = 0;
};

}  // namespace annulus::tools
