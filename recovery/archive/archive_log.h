// The log files of a continuous backup, and their reader. They have every decided value of all
// partitions, including no-ops and configurations, from which a replay learns of new versions.
// A file is a series of records. It begins with kTime, and ends with kEnd once it is finished.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "consensus/types.h"
#include "dataplane/result.h"

namespace annulus::recovery {

/// Formats microseconds since 1970 as "2030-01-01T12:00:00.250Z".
std::string utc_text(std::int64_t time_us);

/// As in "0000000007-1234.log". A file that is still being written ends in ".open" instead.
struct LogFileName {
  static std::optional<LogFileName> parse(const std::string& name);
  std::string text() const;

  std::uint64_t number = 0;  // Files are numbered consecutively.
  consensus::Instance first{};
  bool follows_gap = false;  // The name has "-after-gap".
  bool is_open = false;
};

/// A time counts as known if it can be late by no more than this.
constexpr std::int64_t kArchiveToleranceUs = 1'000'000;

struct ArchiveRecord {
  // These are the special values of `earliest_us`.
  static constexpr std::int64_t kUnchecked = 0;  // Release 0.6 took `time_us` from its own clock.
  static constexpr std::int64_t kNoTime = 1;     // No majority of the clocks vouches for `time_us`.
  static constexpr std::int64_t kUnwitnessed = 2;  // Nobody knows how late `time_us` is.

  enum class Kind : std::uint8_t {
    kValue = 1,
    // These repeat the last instance and its value, without the bytes. The value is Value{} if that
    // instance was not recorded.
    kTime = 2,
    kEnd = 3,
  };
  Kind kind = Kind::kValue;
  consensus::Instance instance{};
  /// The instance was decided by this calendar time. Acceptors remember these times, so they also
  /// hold for values that were fetched late.
  std::int64_t time_us = 0;
  consensus::Value value = {};
  std::span<const std::byte> bytes = {};
  /// The value, or for the other kinds the next value, was not decided before this time. It is
  /// stored negated in a kTime ahead of the record, which release 0.6 skips as a time in the past.
  std::int64_t earliest_us = kUnchecked;
};

void append_record(const ArchiveRecord& record, std::vector<std::byte>& out);
enum class RecordOutcome : std::uint8_t { kTaken, kCutShort, kDamaged };
/// Removes the first record from `bytes` if it is intact. `record` holds the previous one of the
/// file, whose `earliest_us` still applies if the time is the same.
RecordOutcome take_record(std::span<const std::byte>& bytes, ArchiveRecord& record);

/// A file is finished when it has this size. No reader takes one that is twice as long.
constexpr std::uint64_t kArchiveFileBytes = 64U << 20U;

/// Reads consecutive instances, and holds one file in memory at a time.
class LogCursor {
 public:
  LogCursor(std::string folder, std::vector<LogFileName> files, consensus::Instance first);

  /// Returns the next kValue record, which is valid until the next call, or null at the end of the
  /// log. Its time goes back only if a clock was set. An error names the damaged or missing file,
  /// or the gap, and comes after all intact records before it. Do not call it again after an error.
  Result<const ArchiveRecord*> next();
  /// Like next(), but returns records of all kinds, and also those of the instance before `first`.
  Result<const ArchiveRecord*> next_of_any_kind();
  /// The time up to which the log has been read, or 0. At the end or after an error it can be later
  /// than that of the last value, because the log also notes that nothing was decided.
  std::int64_t time_us() const { return time_us_; }
  /// Whether the error was a gap that the recorder has reported, rather than a bad file.
  bool is_at_gap() const { return is_at_gap_; }

 private:
  Status open_next_file();
  Status load(LogFileName name);
  Error damaged(const char* what) const;

  std::string folder_;
  std::vector<LogFileName> files_;
  consensus::Instance first_;
  std::size_t file_next_ = 0;
  std::optional<LogFileName> file_;  // whose bytes are in `content_`
  std::vector<std::byte> content_;
  std::size_t offset_ = 0;
  ArchiveRecord last_{.kind = ArchiveRecord::Kind::kEnd};
  ArchiveRecord returned_;
  std::int64_t time_us_ = 0;
  bool is_at_gap_ = false;
};

}  // namespace annulus::recovery
