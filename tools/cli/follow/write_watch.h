// Finds out whether clients have written to a source since one of its snapshots, by reading the
// stream that follows the snapshot. The counters of INFO cannot tell, because a save resets them.
#pragma once

#include <cstdint>

#include "tools/cli/follow/stream_receiver.h"
#include "tools/cli/follow/stream_translator.h"

namespace annulus::tools {

class WriteWatch {
 public:
  /// `connection` is just past its snapshot. `spool` is an empty file.
  WriteWatch(const SourceOptions& source, SourceConnection connection, RdbFile spool);
  Status start() { return receiver_.start(); }

  /// Reads the stream up to `offset`. Deletions do not count, because expiry looks the same.
  Result<bool> has_writes_before(std::uint64_t offset);
  /// Returns whether more of the stream has arrived within the time.
  Result<bool> read_more(StreamReceiver::Clock::duration timeout);
  const SentinelAnnouncements& sentinels() const { return translator_.sentinels(); }

 private:
  std::uint64_t offset_;
  StreamTranslator translator_;
  StreamReceiver receiver_;
};

}  // namespace annulus::tools
