// Carries log lines from a pipe to one output, so that those who write to the pipe never wait for
// that output. One thread empties the pipe into a bounded queue, and another writes the queue out.
// Used by process_log.cc.
#pragma once

#include <atomic>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <mutex>
#include <string>
#include <string_view>

#include "dataplane/result.h"

namespace annulus::tools {

/// Its threads run until the process ends, so a channel is never destroyed.
class LogChannel {
 public:
  /// When more than this waits for the output, the oldest lines are dropped: the newest ones are
  /// those that explain an exit.
  static constexpr std::size_t kQueuedBytesMax = 1 << 20;
  /// A longer line is split.
  static constexpr std::size_t kLineBytesMax = 16 << 10;

  /// Takes over `pipe`, the reading end of a pipe, and `output`.
  LogChannel(int pipe, int output, bool timestamps);
  ~LogChannel() = delete;

  /// Starts the channel's threads.
  Status start();

  /// Whether every complete line that was put into the pipe has been written or dropped. This and
  /// the two counters may be read in a signal handler.
  bool drained() const;
  std::uint64_t lines_written() const { return written_; }
  std::uint64_t lines_dropped() const { return dropped_; }

 private:
  [[noreturn]] void read_lines();
  [[noreturn]] void write_lines();
  void enqueue(std::string_view line);
  std::string dequeue();
  std::string format(std::string_view line) const;
  bool write_out(std::string_view text);

  const int pipe_;
  const int output_;
  const bool timestamps_;
  std::mutex mutex_;
  std::condition_variable queued_;
  std::deque<std::string> queue_;  // guarded by mutex_
  std::size_t queued_bytes_ = 0;   // guarded by mutex_
  bool inside_line_ = false;       // writing thread: a failed write left half a line in the output
  // drained() follows a line through the pipe, reading_ and unwritten_. Each is set before the
  // previous one is cleared, and all accesses are sequentially consistent.
  std::atomic<bool> reading_{false};
  std::atomic<std::uint64_t> unwritten_{0};
  std::atomic<std::uint64_t> written_{0};
  std::atomic<std::uint64_t> dropped_{0};
};

/// A line of a log without its leading timestamp, if it has one.
std::string_view without_timestamp(std::string_view line);

}  // namespace annulus::tools
