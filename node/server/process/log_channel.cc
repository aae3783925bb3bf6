#include "node/server/process/log_channel.h"

#include <poll.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <ctime>
#include <thread>

#include "dataplane/threads.h"

namespace annulus::tools {
namespace {

/// The form of a timestamp; each 0 stands for a digit.
constexpr std::string_view kTimestampForm = "0000-00-00T00:00:00Z ";

/// Scripts wait for these lines or take addresses from them, so they get no timestamp.
bool is_for_scripts(std::string_view line) {
  return line == "ready" || line.starts_with("telemetry ") || line.starts_with("metrics http") ||
         line.starts_with("status page ") || line.starts_with("a client may have address ");
}

void await_descriptor(int descriptor, short event) {
  pollfd waiting{descriptor, event, 0};
  poll(&waiting, 1, -1);
}

}  // namespace

LogChannel::LogChannel(int pipe, int output, bool timestamps)
    : pipe_(pipe), output_(output), timestamps_(timestamps) {}

Status LogChannel::start() {
  for (const auto body : {&LogChannel::read_lines, &LogChannel::write_lines}) {
    // With signals blocked, writing to a closed pipe or from a background job raises neither
    // SIGPIPE nor SIGTTOU.
    std::thread thread;
    const char* const name = body == &LogChannel::read_lines ? "log-reader" : "log-writer";
    Status started = dataplane::start_background_thread(thread, name, "for the log",
                                                        [this, body] { (this->*body)(); });
    if (!started) return started;
    thread.detach();
  }
  return {};
}

bool LogChannel::drained() const {
  int unread = 0;
  ioctl(pipe_, FIONREAD, &unread);
  return unread == 0 && !reading_ && unwritten_ == 0;
}

void LogChannel::read_lines() {
  std::string line;
  std::array<char, 4'096> bytes{};
  while (true) {
    await_descriptor(pipe_, POLLIN);
    reading_ = true;
    const ssize_t count = read(pipe_, bytes.data(), bytes.size());
    for (const char byte : std::string_view(bytes.data(), std::max<ssize_t>(count, 0))) {
      if (byte != '\n') line += byte;
      if (line.empty() || (byte != '\n' && line.size() < kLineBytesMax)) continue;
      enqueue(line);
      line.clear();
    }
    reading_ = false;
    if (count == 0) pause();  // The process has closed its standard streams.
  }
}

std::string LogChannel::format(std::string_view line) const {
  std::array<char, kTimestampForm.size() + 1> timestamp{};
  if (timestamps_ && !is_for_scripts(line)) {
    const std::time_t now = std::time(nullptr);
    std::tm parts{};
    (void)std::strftime(timestamp.data(), timestamp.size(), "%FT%TZ ", gmtime_r(&now, &parts));
  }
  return std::string(timestamp.data()).append(line).append("\n");
}

void LogChannel::enqueue(std::string_view line) {
  std::string text = format(line);
  const std::lock_guard lock(mutex_);
  ++unwritten_;
  queued_bytes_ += text.size();
  queue_.push_back(std::move(text));
  while (queued_bytes_ > kQueuedBytesMax) {
    queued_bytes_ -= queue_.front().size();
    queue_.pop_front();
    ++dropped_;
    --unwritten_;
  }
  queued_.notify_one();
}

std::string LogChannel::dequeue() {
  std::unique_lock lock(mutex_);
  queued_.wait(lock, [this] { return !queue_.empty(); });
  std::string text = std::move(queue_.front());
  queue_.pop_front();
  queued_bytes_ -= text.size();
  return text;
}

void LogChannel::write_lines() {
  std::uint64_t reported = 0;
  while (true) {
    const std::string text = dequeue();
    if (inside_line_) write_out("\n");
    if (const std::uint64_t dropped = dropped_; dropped != reported) {
      const std::string notice = "warning: " + std::to_string(dropped - reported) +
                                 " log lines were dropped because the output did not accept them";
      if (write_out(format(notice))) reported = dropped;
    }
    ++(write_out(text) ? written_ : dropped_);
    --unwritten_;
  }
}

bool LogChannel::write_out(std::string_view text) {
  while (!text.empty()) {
    const ssize_t count = write(output_, text.data(), text.size());
    if (count > 0) {
      text.remove_prefix(static_cast<std::size_t>(count));
      inside_line_ = !text.empty();
    } else if (count < 0 && (errno == EAGAIN || errno == EINTR)) {
      await_descriptor(output_, POLLOUT);  // Another process has made the output non-blocking.
    } else {
      return false;
    }
  }
  return true;
}

std::string_view without_timestamp(std::string_view line) {
  const auto fits = [](char form, char byte) {
    return form == '0' ? byte >= '0' && byte <= '9' : byte == form;
  };
  const bool stamped =
      std::ranges::equal(kTimestampForm, line.substr(0, kTimestampForm.size()), fits);
  return stamped ? line.substr(kTimestampForm.size()) : line;
}

}  // namespace annulus::tools
