// Writes and deletes keys through a proxy in pipelined batches, for `annulus import`.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "services/rdb/file_reader.h"
#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

/// What to do about a full store, as the end of a message.
constexpr std::string_view kRaiseMemoryAdvice =
    "raise memory_mb in [[services]] and restart the replicas one at a time (--memory-mb for "
    "'annulus dev'), or run CONFIG SET maxmemory 0 if the limit was lowered that way";

/// It collects the next batch while the cluster executes one. It must not be used after a failure.
class KeyUploader {
 public:
  /// A write is admitted by an upper bound of its size, so keys that filled the store do not all
  /// fit in again. Those that are put back may therefore use the headroom above the memory limit.
  enum class Room : std::uint8_t { kBelowLimit, kWithHeadroom };

  KeyUploader(RedisPort& port, Room room) : port_(port), room_(room) {}
  KeyUploader(const KeyUploader&) = delete;
  KeyUploader& operator=(const KeyUploader&) = delete;
  /// Waits for the replies to what was sent, so that the port can be used for other commands.
  ~KeyUploader() { static_cast<void>(receive(sent_, nullptr)); }

  /// Takes what a PieceCutter delivers.
  Status add(const rdb::FileKey& key, const std::string& payload, bool is_first, bool is_last);
  Status remove(const rdb::FileKey& key);
  /// Sends what is queued, and waits for all replies.
  Status flush();

 private:
  /// Commands, each of which is its name, its key, and its other arguments.
  class Batch {
   public:
    void add(std::span<const std::string_view> words);
    void clear();
    std::size_t size() const { return command_ends_.size(); }
    std::size_t bytes() const { return text_.size(); }
    void read(std::size_t command, RedisPort::Words& words) const;

   private:
    std::string text_;  // of all words
    std::vector<std::size_t> word_ends_;
    std::vector<std::size_t> command_ends_;  // in `word_ends_`
  };

  Status queue(std::uint64_t database, std::initializer_list<std::string_view> words);
  Status send_queued();
  Status finish_sent();
  Status send(const Batch& batch, bool uses_headroom);
  /// Empties `batch`, and adds the commands that were refused for lack of memory to `refused`.
  /// Without `refused`, they are a failure.
  Status receive(Batch& batch, Batch* refused);

  RedisPort& port_;
  Room room_;
  std::optional<std::uint64_t> database_;
  Batch queued_;
  Batch sent_;  // Their replies have not been read.
};

}  // namespace annulus::tools
