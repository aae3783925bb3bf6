#include "node/server/process/process_log.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <string>

#include "dataplane/result.h"
#include "node/server/process/log_channel.h"

namespace annulus::tools {
namespace {

constexpr int kFlushStalledMs = 2'000;
constexpr int kFlushMsMax = 5'000;

struct LoggedStream {
  int descriptor = -1;
  LogChannel* channel = nullptr;
};
// Written only by start_process_log(). stderr has no channel if it shares that of stdout.
std::array<LoggedStream, 2> logged_streams;
pid_t logging_process = 0;

/// "device:inode", which is how systemd identifies a stream in $JOURNAL_STREAM.
std::string identity_of(int descriptor) {
  struct stat about {};
  if (fstat(descriptor, &about) != 0) return "";
  return std::to_string(about.st_dev) + ":" + std::to_string(about.st_ino);
}

LoggedStream redirect_to_channel(int descriptor) {
  const char* const journal = std::getenv("JOURNAL_STREAM");
  // The journal adds timestamps itself.
  const bool timestamps = journal == nullptr || identity_of(descriptor) != journal;
  const int output = fcntl(descriptor, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
  std::array<int, 2> ends{};
  CHECK(output >= 0 && pipe2(ends.data(), O_CLOEXEC) == 0);
  auto* const channel = new LogChannel(ends[0], output, timestamps);
  if (const Status started = channel->start(); !started) {
    // stderr is redirected last, so this still reaches the user.
    std::fprintf(stderr, "error: %s\n", started.error().message.c_str());
    std::quick_exit(1);
  }
  CHECK(dup2(ends[1], descriptor) == descriptor);
  close(ends[1]);
  return {descriptor, channel};
}

void flush_stream(const LoggedStream& stream) {
  // This completes an unfinished line. Channels skip empty ones.
  (void)!write(stream.descriptor, "\n", 1);
  std::uint64_t written = stream.channel->lines_written();
  int stalled_ms = 0;
  for (int ms = 0; ms < kFlushMsMax && stalled_ms < kFlushStalledMs; ++ms) {
    if (stream.channel->drained()) return;
    poll(nullptr, 0, 1);
    const std::uint64_t before = std::exchange(written, stream.channel->lines_written());
    stalled_ms = written == before ? stalled_ms + 1 : 0;
  }
}

void flush_at_exit() {
  (void)std::fflush(stdout);
  flush_process_log();
}

}  // namespace

void start_process_log() {
  CHECK(logging_process == 0);
  logging_process = getpid();
  (void)std::signal(SIGPIPE, SIG_IGN);
  (void)std::fflush(stdout);
  // One channel for both keeps the order of the lines.
  const bool same_output = identity_of(STDOUT_FILENO) == identity_of(STDERR_FILENO);
  logged_streams[0] = redirect_to_channel(STDOUT_FILENO);
  if (same_output) {
    CHECK(dup2(STDOUT_FILENO, STDERR_FILENO) == STDERR_FILENO);
  } else {
    logged_streams[1] = redirect_to_channel(STDERR_FILENO);
  }
  (void)std::setvbuf(stdout, nullptr, _IOLBF, 0);
  CHECK(std::atexit(flush_at_exit) == 0 && std::at_quick_exit(flush_at_exit) == 0);
}

void flush_process_log() {
  if (getpid() != logging_process) return;  // A forked child does not have the channels' threads.
  for (const LoggedStream& stream : logged_streams) {
    if (stream.channel != nullptr) flush_stream(stream);
  }
}

std::uint64_t log_lines_dropped() {
  std::uint64_t dropped = 0;
  for (const LoggedStream& stream : logged_streams) {
    if (stream.channel != nullptr) dropped += stream.channel->lines_dropped();
  }
  return dropped;
}

}  // namespace annulus::tools
