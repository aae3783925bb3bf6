// Appends to the log of a continuous backup, and holds the lock that keeps other recorders out. A
// file gets its final name once it is complete and durable, and never changes after that. All calls
// block.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "recovery/archive/archive.h"

namespace annulus::recovery {

class ArchiveWriter {
 public:
  /// Creates and locks the directory. Fails if it holds anything else than a continuous backup.
  static Result<ArchiveWriter> open(const std::string& directory);

  /// Finds the end of the log, and removes a torn record there. Call it first, and after any error.
  Status resume();
  /// The last record, without its bytes. There is none if the log is empty or its last finished
  /// file is damaged, and then begin_at() must be called next.
  const std::optional<ArchiveRecord>& last() const { return last_; }
  /// Continues with `first` in a new file, after a gap if there are earlier files. Otherwise that
  /// file gets the number `first_number`.
  Status begin_at(consensus::Instance first, std::int64_t time_us,
                  std::uint64_t first_number = random_first_log_number());
  /// Takes the value of the instance after last().
  Status append(const ArchiveRecord& record);
  /// Records that nothing after last() had been decided at that time.
  Status note_time(std::int64_t time_us, std::int64_t earliest_us);
  /// Makes everything up to last() durable.
  Status sync();
  /// Syncs and finishes the current file, if there is one. The next record begins another.
  Status finish_file();

 private:
  ArchiveWriter(std::string directory, dataplane::Descriptor lock)
      : directory_(std::move(directory)), lock_(std::move(lock)) {}
  std::string path() const { return directory_ + kLogFolder + "/" + name_.text(); }
  Status begin_file(bool follows_gap);
  void buffer(ArchiveRecord record);
  void repeat_last_as(ArchiveRecord::Kind kind);
  Status write_buffer();
  Error fail();

  std::string directory_;
  dataplane::Descriptor lock_;
  LogFileName name_;  // of the last file
  dataplane::Descriptor file_;
  std::vector<std::byte> buffer_;
  std::uint64_t written_bytes_ = 0;
  std::uint64_t durable_bytes_ = 0;
  std::optional<ArchiveRecord> last_;
};

}  // namespace annulus::recovery
