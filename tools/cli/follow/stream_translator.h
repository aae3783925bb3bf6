// Turns the bytes of a source's replication stream into steps for the cluster. A step is a command
// or a transaction. Most commands pass unchanged. Expiry times are held back (see held_expiry.h),
// and forms that only a replica or a later release of Redis accepts are rewritten.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "proxy/protocol/resp/resp_parser.h"
#include "tools/cli/follow/command_batch.h"

namespace annulus::tools {

/// Sentinels announce themselves on this channel of the servers that they watch.
constexpr std::string_view kSentinelChannel = "__sentinel__:hello";

struct SentinelAnnouncement {
  std::string sentinel_id;
  std::string primary;       // "host:port"
  std::uint64_t offset = 0;  // where it begins in the stream
};
/// The latest announcement of each Sentinel, by the Sentinel's address.
using SentinelAnnouncements = std::map<std::string, SentinelAnnouncement>;

/// It must not be used after a failure.
class StreamTranslator {
 public:
  /// A longer transaction of the source is split, because the cluster might refuse it.
  static constexpr std::size_t kStepCommandsMax = 30'000;
  static constexpr std::size_t kStepBytesMax = 24U << 20U;

  /// The stream continues after `offset`, where `database` is selected.
  StreamTranslator(std::uint64_t offset, std::uint64_t database)
      : batch_(offset, database), offset_(offset) {}

  /// `bytes` may end anywhere.
  Status feed(std::string_view bytes);
  CommandBatch& batch() { return batch_; }
  /// How many of the source's writes it has translated.
  std::uint64_t writes() const { return writes_; }
  /// How many of those were neither deletions nor messages, nor caused by a read.
  std::uint64_t updates() const { return updates_; }
  const SentinelAnnouncements& sentinels() const { return sentinels_; }
  /// Whether a command has stored a result for which Redis leaves the order or the choice of
  /// elements open.
  bool has_open_results() const { return has_open_results_; }

 private:
  Status translate(std::string_view encoded);
  Status translate_write(std::string_view encoded);
  void note_sentinel(std::string_view message);
  Status add_set();
  Status add_field_command();
  Status add_restore();
  Status add_msetex();
  void add_with_exact_trimming();
  Status add_with_held_time(std::size_t index, std::int64_t unit_ms);
  void split_long_transaction(std::size_t next_bytes);
  bool leaves_result_open() const;
  bool is(std::size_t index, std::string_view word) const;

  CommandBatch batch_;
  std::uint64_t offset_;
  std::uint64_t writes_ = 0;
  std::uint64_t updates_ = 0;
  SentinelAnnouncements sentinels_;
  bool is_in_transaction_ = false;
  bool has_open_results_ = false;
  std::string input_;
  proxy::RespParser parser_;
  std::unique_ptr<proxy::Arguments> arguments_ = std::make_unique<proxy::Arguments>();
  RedisPort::Words words_;  // the command that is being translated
};

}  // namespace annulus::tools
