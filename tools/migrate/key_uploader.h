// Writes the keys of `annulus import` to a proxy in pipelined batches, and knows how far it has
// got.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "statemachine/services/kv/redis/rdb/file_reader.h"
#include "tools/migrate/rdb_file.h"
#include "tools/migrate/redis_port.h"
#include "tools/signals.h"

namespace annulus::tools {

class KeyUploader {
 public:
  explicit KeyUploader(RedisPort& port) : port_(port) {}

  /// Takes what a PieceCutter delivers. After a failure only abandon() may be called.
  Status add(const rdb::FileKey& key, const std::string& payload, bool is_first, bool is_last);
  /// Sends what is queued, and waits for all replies.
  Status flush();
  /// Removes a key of which only some pieces were stored. Returns a sentence about it, or nothing.
  std::string abandon();

  /// The keys that are known to be stored completely.
  std::uint64_t stored_keys() const { return stored_keys_; }
  const Status& failure() const { return failure_; }

 private:
  /// What a command does to its key.
  enum class Step : std::uint8_t { kBegin, kComplete, kOther };
  struct Expected {
    rdb::FileKey key;
    Step step;
  };

  void queue(RedisPort::Words words, const rdb::FileKey& key, Step step);
  Status receive_replies();

  RedisPort& port_;
  StopSignals signals_;
  std::optional<std::uint64_t> database_;
  std::vector<Expected> expected_;
  /// The key in several pieces that has been begun and not completed.
  std::optional<rdb::FileKey> incomplete_;
  std::uint64_t stored_keys_ = 0;
  bool is_connected_ = true;
  Status failure_;
};

}  // namespace annulus::tools
