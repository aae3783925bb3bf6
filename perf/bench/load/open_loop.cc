#include "perf/bench/load/open_loop.h"

#include <poll.h>
#include <sys/socket.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cmath>

#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/sockets.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kOpenLoopKeys = 100;

}  // namespace

double quantile_of(std::vector<double> values, double at) {
  if (values.empty()) return 0;
  std::sort(values.begin(), values.end());
  const double rank = std::ceil(at * static_cast<double>(values.size()));
  return values[static_cast<std::size_t>(std::max(rank, 1.0)) - 1];
}

LatencyFigures latency_figures(const std::vector<double>& took_us) {
  return {quantile_of(took_us, 0.5), quantile_of(took_us, 0.99), quantile_of(took_us, 0.999),
          quantile_of(took_us, 1)};
}

Status OpenLoop::send_due(Nanos now) {
  const Nanos step = kSecond / rate_;
  if (intended_.empty()) intended_.push_back(now);
  while (intended_.back() <= now) {
    const std::string key = "key" + std::to_string(intended_.size() % kOpenLoopKeys);
    const std::string value = std::to_string(intended_.size());
    tools::append_command({"SET", key, value}, output_);
    written_[key] = value;
    intended_.push_back(intended_.back() + step);
  }
  if (output_.empty()) return {};
  const ssize_t sent = send(connection_.get(), output_.data(), output_.size(), MSG_NOSIGNAL);
  if (sent < 0 && errno != EAGAIN) return Error{"the proxy has closed the connection"};
  output_.erase(0, sent > 0 ? static_cast<std::size_t>(sent) : 0);
  return {};
}

Status OpenLoop::read_some() {
  std::array<char, 4'096> part{};
  const ssize_t got = recv(connection_.get(), part.data(), part.size(), 0);
  if (got == 0) return Error{"the proxy has closed the connection"};
  if (got < 0) return {};
  input_.append(part.data(), static_cast<std::size_t>(got));
  const Nanos now = clock_.now();
  constexpr std::string_view kOk = "+OK\r\n";
  std::size_t at = 0;
  for (; input_.size() - at >= kOk.size(); at += kOk.size()) {
    if (std::string_view(input_).substr(at, kOk.size()) != kOk) {
      return Error{"a command got an unexpected reply: " + input_.substr(at, 100)};
    }
    completions_.push_back(now);
  }
  input_.erase(0, at);
  return {};
}

Status OpenLoop::run(const std::atomic<Nanos>& until) {
  connection_ = tools::connect_tcp({dataplane::kLoopback, port_});
  if (connection_.get() < 0) return Error{"cannot connect to the proxy"};
  while (true) {
    const Nanos now = clock_.now();
    const Nanos end = until.load(std::memory_order_relaxed);
    if (now < end) {
      if (Status sent = send_due(now); !sent) return sent;
    } else if (completions_.size() + 1 == intended_.size()) {
      return {};
    } else if (now > end + kAnswered) {
      return Error{std::to_string(intended_.size() - 1 - completions_.size()) +
                   " commands were not answered"};
    }
    pollfd wait{connection_.get(), POLLIN, 0};
    const timespec timeout{0, 200 * kMicrosecond};
    if (ppoll(&wait, 1, &timeout, nullptr) <= 0) continue;
    if (Status read = read_some(); !read) return read;
  }
}

std::vector<double> OpenLoop::took_us(Nanos from, Nanos below) const {
  std::vector<double> took;
  for (std::size_t i = 0; i < completions_.size(); ++i) {
    if (intended_[i] < from || intended_[i] >= below) continue;
    took.push_back(static_cast<double>(completions_[i] - intended_[i]) / 1e3);
  }
  return took;
}

double longest_gap_ms(const std::vector<Nanos>& completions, Nanos from, Nanos below) {
  Nanos longest = 0;
  Nanos last = from;
  for (const Nanos at : completions) {
    if (at < from) continue;
    longest = std::max(longest, std::min(at, below) - last);
    if (at >= below) break;
    last = at;
  }
  return static_cast<double>(longest) / 1e6;
}

Status OpenLoop::check_values() const {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port_});
  if (!link) return link.error();
  std::vector<std::vector<std::string>> reads;
  reads.reserve(written_.size());
  for (const auto& [key, value] : written_) reads.push_back({"GET", key});
  const auto replies = std::move(link).value().call(reads);
  if (!replies) return replies.error();
  std::size_t i = 0;
  for (const auto& [key, value] : written_) {
    const std::string wanted = "$" + std::to_string(value.size()) + "\r\n" + value;
    if (replies.value()[i++] == wanted) continue;
    return Error{key + " holds " + replies.value()[i - 1] +
                 " and not what was acknowledged last, " + value};
  }
  return {};
}

}  // namespace annulus::bench
