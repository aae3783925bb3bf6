// Receives a source's stream on a thread of its own, and keeps it in a file until it is taken. So
// neither a long load nor an outage of the cluster fills the source's output buffer. The thread
// also sends the acknowledgements, and resumes the stream after a lost connection.
#pragma once

#include <chrono>
#include <condition_variable>
#include <cstdint>
#include <deque>
#include <mutex>
#include <optional>
#include <string>
#include <thread>

#include "tools/cli/follow/source_connection.h"

namespace annulus::tools {

/// The public methods are for one other thread.
class StreamReceiver {
 public:
  using Clock = std::chrono::steady_clock;

  struct Progress {
    /// The id is also valid for all earlier offsets of this stream.
    StreamPosition received;
    /// How long the oldest byte that is not applied has waited here.
    Clock::duration delay{};
    bool is_connected = true;
  };

  /// `connection` is past its snapshot. `spool` is an empty file.
  StreamReceiver(const SourceOptions& source, SourceConnection connection, RdbFile spool);
  ~StreamReceiver();
  Status start();

  /// Returns the next bytes, or nothing after the timeout. It reports the thread's failure only
  /// after all bytes have been taken.
  Result<std::string> take(std::size_t bytes_max, Clock::duration timeout);
  /// The thread acknowledges this offset, so WAIT on the source counts only applied writes.
  void set_applied(std::uint64_t offset);
  Progress progress() const;

  /// Whether the stream has ended because the source could not resume it.
  bool needs_snapshot() const;
  /// Returns the connection on which that snapshot arrives.
  SourceConnection release_connection();

 private:
  struct Arrival {
    std::uint64_t offset_next = 0;
    Clock::time_point time;
  };

  void run();
  Result<std::string> exchange();
  Status store(std::string_view bytes);
  Status resume(const Error& reason);
  bool is_running() const;

  const SourceOptions& source_;
  std::thread thread_;

  // These belong to the thread while it runs.
  std::optional<SourceConnection> connection_;
  std::uint64_t acknowledged_ = 0;
  Clock::time_point acknowledged_at_;
  bool may_be_shutting_down_ = false;

  mutable std::mutex mutex_;  // It guards all of the following.
  std::condition_variable has_news_;
  RdbFile spool_;
  std::uint64_t taken_bytes_ = 0;
  Progress progress_;
  std::uint64_t applied_ = 0;
  std::deque<Arrival> arrivals_;
  Status failure_;
  bool needs_snapshot_ = false;
  bool is_stopping_ = false;
};

}  // namespace annulus::tools
