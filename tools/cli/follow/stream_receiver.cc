#include "tools/cli/follow/stream_receiver.h"

#include <algorithm>

#include "dataplane/threads.h"

namespace annulus::tools {
namespace {

/// New progress is acknowledged within this time, which answers REPLCONF GETACK, too.
constexpr std::chrono::milliseconds kReceiveWait{10};
/// The source drops a silent replica, and after an unsized snapshot it waits for a word from it.
constexpr std::chrono::milliseconds kAcknowledgeInterval{250};
constexpr std::chrono::milliseconds kArrivalResolution{50};
/// Once the spool is this large, it is emptied as soon as all of it has been taken.
constexpr std::uint64_t kSpoolReuseBytes = 4U << 20U;

}  // namespace

StreamReceiver::StreamReceiver(const SourceOptions& source, SourceConnection connection,
                               RdbFile spool)
    : source_(source), connection_(std::move(connection)), spool_(std::move(spool)) {
  progress_.received = connection_->start();
}

StreamReceiver::~StreamReceiver() {
  {
    const std::scoped_lock lock(mutex_);
    is_stopping_ = true;
  }
  if (thread_.joinable()) thread_.join();
}

Status StreamReceiver::start() {
  return dataplane::start_background_thread(thread_, "source-reader", "to receive from the source",
                                            [this] { run(); });
}

Result<std::string> StreamReceiver::take(std::size_t bytes_max, Clock::duration timeout) {
  std::unique_lock lock(mutex_);
  has_news_.wait_for(lock, timeout, [this] {
    return taken_bytes_ < spool_.size() || !failure_ || needs_snapshot_;
  });
  std::string bytes(std::min<std::uint64_t>(bytes_max, spool_.size() - taken_bytes_), '\0');
  if (bytes.empty() && !failure_) return failure_.error();
  if (Status read = spool_.read_at(taken_bytes_, bytes); !read) return read.error();
  taken_bytes_ += bytes.size();
  if (taken_bytes_ == spool_.size() && taken_bytes_ >= kSpoolReuseBytes) {
    if (Status emptied = spool_.truncate(0); !emptied) return emptied.error();
    taken_bytes_ = 0;
  }
  return bytes;
}

void StreamReceiver::set_applied(std::uint64_t offset) {
  const std::scoped_lock lock(mutex_);
  applied_ = offset;
  while (!arrivals_.empty() && arrivals_.front().offset_next <= offset) arrivals_.pop_front();
}

StreamReceiver::Progress StreamReceiver::progress() const {
  const std::scoped_lock lock(mutex_);
  Progress progress = progress_;
  if (!arrivals_.empty()) progress.delay = Clock::now() - arrivals_.front().time;
  return progress;
}

bool StreamReceiver::needs_snapshot() const {
  const std::scoped_lock lock(mutex_);
  return needs_snapshot_;
}

SourceConnection StreamReceiver::release_connection() {
  thread_.join();
  return std::move(*connection_);
}

bool StreamReceiver::is_running() const {
  const std::scoped_lock lock(mutex_);
  return !is_stopping_ && !needs_snapshot_;
}

void StreamReceiver::run() {
  Status outcome;
  while (outcome && is_running()) {
    const Result<std::string> bytes = exchange();
    outcome = bytes ? store(*bytes) : resume(bytes.error());
  }
  const std::scoped_lock lock(mutex_);
  failure_ = outcome;
  has_news_.notify_one();
}

/// Acknowledges if that is due, and receives. It fails if the connection is lost.
Result<std::string> StreamReceiver::exchange() {
  std::unique_lock lock(mutex_);
  const std::uint64_t applied = applied_;
  const bool has_caught_up = acknowledged_ == progress_.received.offset;
  lock.unlock();
  const bool is_due = Clock::now() - acknowledged_at_ >= kAcknowledgeInterval;
  // A source that shuts down sends GETACK and falls silent. It then waits for the exact offset,
  // which acknowledge() never sends, or for the end of the connection.
  if (is_due && has_caught_up && std::exchange(may_be_shutting_down_, false)) {
    Result<RedisPort> port = log_in_to_source(source_);
    if (Status running = port ? expect_no_shutdown(*port) : Status(); !running) {
      return running.error();
    }
  }
  if (applied != acknowledged_ || is_due) {
    if (Status sent = connection_->acknowledge(applied); !sent) return sent.error();
    acknowledged_ = applied;
    acknowledged_at_ = Clock::now();
  }
  return connection_->receive(kReceiveWait);
}

Status StreamReceiver::store(std::string_view bytes) {
  if (bytes.empty()) return {};
  may_be_shutting_down_ = may_be_shutting_down_ || bytes.find("GETACK") != std::string_view::npos;
  const std::scoped_lock lock(mutex_);
  if (Status written = spool_.append(bytes); !written) return with_spool_advice(written.error());
  progress_.received.offset += bytes.size();
  const Clock::time_point now = Clock::now();
  if (arrivals_.empty() || now - arrivals_.back().time >= kArrivalResolution) {
    arrivals_.push_back({.time = now});
  }
  arrivals_.back().offset_next = progress_.received.offset;
  has_news_.notify_one();
  return {};
}

Status StreamReceiver::resume(const Error& reason) {
  connection_.reset();
  std::unique_lock lock(mutex_);
  progress_.is_connected = false;
  const StreamPosition wanted = progress_.received;
  lock.unlock();
  Result<SourceConnection> connection =
      SourceConnection::reopen(source_, wanted, reason, [this] { return is_running(); });
  if (!connection) return connection.error();
  connection_.emplace(std::move(*connection));
  if (!connection_->has_snapshot()) {
    say("The source has resumed its stream at offset " + std::to_string(wanted.offset) + ".");
  }
  lock.lock();
  needs_snapshot_ = connection_->has_snapshot();
  if (!needs_snapshot_) progress_ = {.received = connection_->start()};
  return {};
}

}  // namespace annulus::tools
