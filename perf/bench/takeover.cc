// What clients notice when the coordinator's process is killed: clusters with a process a node,
// over udp and over memif, killed once each. Memory acceptors cannot come back with their votes, so
// each kill has a cluster of its own.
#include <arpa/inet.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <atomic>
#include <cerrno>
#include <chrono>
#include <cmath>
#include <csignal>
#include <cstring>
#include <fstream>
#include <map>
#include <memory>
#include <nlohmann/json.hpp>
#include <thread>
#include <vector>

#include "dataplane/clock.h"
#include "perf/bench/child.h"
#include "perf/bench/experiment.h"
#include "tools/redis_link.h"
#include "tools/telemetry.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kTakeoverAcceptors = 3;
constexpr int kTakeoverPatienceSeconds = 60;
constexpr std::uint32_t kKeys = 100;
constexpr Nanos kBefore = kSecond;  // of load ahead of the fault
constexpr Nanos kAfter = 2 * kSecond;
constexpr Nanos kAnswered = 10 * kSecond;     // by then everything is
constexpr std::chrono::seconds kTelling{20};  // for a node to tell what it has counted

struct TakeoverOptions {
  std::uint32_t faults = 20;  // of each transport
  std::uint32_t rate = 1'000;
  std::vector<std::string> transports = {"udp", "memif"};
};

/// By the nearest rank: of few values the 99th percentile is the greatest.
double quantile_of(std::vector<double> values, double at) {
  if (values.empty()) return 0;
  std::sort(values.begin(), values.end());
  const double rank = std::ceil(at * static_cast<double>(values.size()));
  return values[static_cast<std::size_t>(std::max(rank, 1.0)) - 1];
}

/// How long this machine makes a thread wait that wants to run every 200 us.
class StallWatch {
 public:
  StallWatch() : thread_([this] { run(); }) {}
  StallWatch(const StallWatch&) = delete;
  StallWatch& operator=(const StallWatch&) = delete;
  ~StallWatch() {
    ended_.store(true, std::memory_order_relaxed);
    thread_.join();
  }
  double longest_ms() const { return longest_ms_.load(std::memory_order_relaxed); }

 private:
  void run() {
    dataplane::TscClock clock;
    for (Nanos last = clock.now(); !ended_.load(std::memory_order_relaxed);) {
      std::this_thread::sleep_for(std::chrono::microseconds(200));
      const Nanos now = clock.now();
      const double gap_ms = static_cast<double>(now - last) / 1e6;
      if (gap_ms > longest_ms()) longest_ms_.store(gap_ms, std::memory_order_relaxed);
      last = now;
    }
  }

  std::atomic<bool> ended_{false};     // relaxed: nothing is published through it,
  std::atomic<double> longest_ms_{0};  // nor through this
  std::thread thread_;
};

/// Sets one key after another at a steady rate, whether answers come or not.
class OpenLoop {
 public:
  OpenLoop(int connection, std::uint32_t rate) : connection_(connection), rate_(rate) {}

  /// Goes on until `until`, which the caller may still bring forward, and then until everything is
  /// answered.
  Status run(const std::atomic<Nanos>& until);
  /// What each key must hold, once everything was answered.
  const std::map<std::string, std::string>& written() const { return written_; }
  const std::vector<Nanos>& completions() const { return completions_; }
  /// Of commands meant to start within the time, in order of their start.
  std::vector<double> took_us(Nanos from, Nanos below) const;

 private:
  Status send_due(Nanos now);
  Status read_some();

  const int connection_;
  const std::uint32_t rate_;
  dataplane::TscClock clock_;
  std::vector<Nanos> intended_;
  std::vector<Nanos> completions_;  // replies come in the order of the commands
  std::map<std::string, std::string> written_;
  std::string output_;
  std::string input_;
};

Status OpenLoop::send_due(Nanos now) {
  const Nanos step = kSecond / rate_;
  if (intended_.empty()) intended_.push_back(now);
  while (intended_.back() <= now) {
    const std::string key = "key" + std::to_string(intended_.size() % kKeys);
    const std::string value = std::to_string(intended_.size());
    output_ += "*3\r\n$3\r\nSET\r\n$" + std::to_string(key.size()) + "\r\n" + key + "\r\n$" +
               std::to_string(value.size()) + "\r\n" + value + "\r\n";
    written_[key] = value;
    intended_.push_back(intended_.back() + step);
  }
  if (output_.empty()) return {};
  const ssize_t sent = send(connection_, output_.data(), output_.size(), MSG_NOSIGNAL);
  if (sent < 0 && errno != EAGAIN) return Error{"the proxy has closed the connection"};
  output_.erase(0, sent > 0 ? static_cast<std::size_t>(sent) : 0);
  return {};
}

Status OpenLoop::read_some() {
  char part[4'096];
  const ssize_t got = recv(connection_, part, sizeof part, 0);
  if (got == 0) return Error{"the proxy has closed the connection"};
  if (got < 0) return {};
  input_.append(part, static_cast<std::size_t>(got));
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

Status OpenLoop::run(const std::atomic<Nanos>& end) {
  while (true) {
    const Nanos now = clock_.now();
    const Nanos until = end.load(std::memory_order_relaxed);
    if (now < until) {
      if (Status sent = send_due(now); !sent) return sent;
    } else if (completions_.size() + 1 == intended_.size()) {
      return {};
    } else if (now > until + kAnswered) {
      return Error{std::to_string(intended_.size() - 1 - completions_.size()) +
                   " commands were not answered"};
    }
    pollfd wait{connection_, POLLIN, 0};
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

/// A cluster serves as soon as most of them run; without the others it would not survive the fault.
Status await_acceptors(const std::string& directory) {
  Status last;
  for (int tries = 0; tries < 20 * kTakeoverPatienceSeconds; ++tries) {
    last = {};
    for (std::uint32_t i = 1; i <= kTakeoverAcceptors && last; ++i) {
      const std::string name = "acceptor" + std::to_string(i);
      const auto told =
          tools::fetch_telemetry(tools::telemetry_path(directory, name), "/json", kTelling);
      if (!told) last = told.error();
    }
    if (last) return {};
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
  return last;
}

/// The acceptor that has made the most proposals: each cluster has had one coordinator so far.
annulus::Result<std::string> coordinator(const std::string& directory) {
  std::string best;
  std::uint64_t most = 0;
  for (std::uint32_t i = 1; i <= kTakeoverAcceptors; ++i) {
    const std::string name = "acceptor" + std::to_string(i);
    auto text = tools::fetch_telemetry(tools::telemetry_path(directory, name), "/json", kTelling);
    if (!text) return text.error();
    const auto json = nlohmann::json::parse(text.value(), nullptr, false);
    if (json.is_discarded()) return Error{name + ": its telemetry is not JSON"};
    for (const auto& group : json["groups"]) {
      if (group["stage"] != "coordinator") continue;
      const std::uint64_t proposals = group["values"]["proposals"];
      if (proposals > most) best = name;
      most = std::max(most, proposals);
    }
  }
  if (best.empty()) return Error{"no acceptor has proposed anything"};
  return best;
}

pid_t pid_of(const std::string& directory, const std::string& wanted) {
  std::ifstream file(directory + "/pids");
  std::string name;
  for (pid_t pid = 0; file >> name >> pid;) {
    if (name == wanted) return pid;
  }
  return 0;
}

class Connection {
 public:
  explicit Connection(std::uint16_t port)
      : descriptor_(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(port);
    address.sin_addr.s_addr = htonl(dataplane::kLoopback);
    const int on = 1;
    setsockopt(descriptor_, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
    open_ = connect(descriptor_, reinterpret_cast<sockaddr*>(&address), sizeof address) == 0;
  }
  Connection(const Connection&) = delete;
  Connection& operator=(const Connection&) = delete;
  ~Connection() { close(descriptor_); }
  bool open() const { return open_; }
  int descriptor() const { return descriptor_; }

 private:
  int descriptor_;
  bool open_ = false;
};

/// Every key holds what was last written to it: nothing acknowledged is lost, nothing came later.
Status check_values(std::uint16_t port, const std::map<std::string, std::string>& written) {
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
  if (!link) return link.error();
  std::vector<std::vector<std::string>> reads;
  for (const auto& [key, value] : written) reads.push_back({"GET", key});
  const auto replies = std::move(link).value().call(reads);
  if (!replies) return replies.error();
  std::size_t i = 0;
  for (const auto& [key, value] : written) {
    const std::string wanted = "$" + std::to_string(value.size()) + "\r\n" + value;
    if (replies.value()[i++] == wanted) continue;
    return Error{key + " holds " + replies.value()[i - 1] +
                 " and not what was acknowledged last, " + value};
  }
  return {};
}

/// What was seen of one fault, or of the time before it.
struct TakeoverSeen {
  std::vector<double> healthy_us;
  std::vector<double> took_us;  // of commands meant to start within kAfter of the fault
  double healthy_gap_ms = 0;
  double gap_ms = 0;
  double stall_ms = 0;
};

annulus::Result<TakeoverSeen> one_fault(const std::string& transport,
                                        const TakeoverOptions& options) {
  const ScratchDirectory directory;
  if (directory.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  const std::uint16_t port = tools::free_tcp_port();
  Child cluster({"annulus", "dev", "--processes", "--per-node", "--transport", transport, "--dir",
                 directory.path(), "--port", std::to_string(port)});
  if (Status serves = cluster.await("ready\n", kTakeoverPatienceSeconds); !serves)
    return serves.error();
  if (Status run = await_acceptors(directory.path()); !run) return run.error();
  const Connection connection(port);
  if (!connection.open()) return Error{"cannot connect to the proxy"};
  OpenLoop load(connection.descriptor(), options.rate);
  dataplane::TscClock clock;
  const StallWatch stalls;
  const Nanos begun = clock.now();
  Status ran;
  // Load goes on for as long as it takes to find out whom to kill.
  std::atomic<Nanos> until{begun + kBefore + kTakeoverAcceptors * kSecond * kTelling.count() +
                           kAfter};
  std::thread client([&] { ran = load.run(until); });
  std::this_thread::sleep_for(std::chrono::nanoseconds(kBefore));
  const auto victim = coordinator(directory.path());
  const pid_t pid = victim ? pid_of(directory.path(), victim.value()) : 0;
  const Nanos fault = clock.now();
  if (pid > 0) kill(pid, SIGKILL);
  until.store(fault + kAfter, std::memory_order_relaxed);
  client.join();
  if (!victim) return victim.error();
  if (pid <= 0) return Error{directory.path() + "/pids does not list " + victim.value()};
  if (!ran) return ran.error();
  if (Status kept = check_values(port, load.written()); !kept) return kept.error();
  TakeoverSeen seen;
  const Nanos settled = begun + kBefore / 4;
  seen.healthy_us = load.took_us(settled, fault);
  seen.took_us = load.took_us(fault, fault + kAfter);
  seen.healthy_gap_ms = longest_gap_ms(load.completions(), settled, fault);
  seen.gap_ms = longest_gap_ms(load.completions(), fault, fault + kAnswered);
  seen.stall_ms = stalls.longest_ms();
  return seen;
}

Status run_transport(const std::string& transport, const TakeoverOptions& options, Report& report) {
  TakeoverSeen all;
  std::vector<double> gaps;
  std::vector<double> healthy_gaps;
  std::vector<double> stalls;
  for (std::uint32_t i = 0; i < options.faults; ++i) {
    auto seen = one_fault(transport, options);
    if (!seen) return seen.error();
    all.healthy_us.insert(all.healthy_us.end(), seen->healthy_us.begin(), seen->healthy_us.end());
    all.took_us.insert(all.took_us.end(), seen->took_us.begin(), seen->took_us.end());
    gaps.push_back(seen->gap_ms);
    healthy_gaps.push_back(seen->healthy_gap_ms);
    stalls.push_back(seen->stall_ms);
  }
  Result result;
  result.experiment = "takeover";
  result.label = "coordinator's process killed, " + transport;
  result.per_second = options.rate;
  result.config = {{"transport", transport},
                   {"durability", "memory"},
                   {"acceptors", std::to_string(kTakeoverAcceptors)},
                   {"replicas", "2"},
                   {"rate", std::to_string(options.rate)}};
  result.latency = {quantile_of(all.took_us, 0.5), quantile_of(all.took_us, 0.99),
                    quantile_of(all.took_us, 0.999), quantile_of(all.took_us, 1)};
  result.extra = {{"faults", options.faults},
                  {"gap_p50_ms", quantile_of(gaps, 0.5)},
                  {"gap_p99_ms", quantile_of(gaps, 0.99)},
                  {"gap_max_ms", quantile_of(gaps, 1)},
                  {"healthy_gap_p50_ms", quantile_of(healthy_gaps, 0.5)},
                  {"healthy_gap_max_ms", quantile_of(healthy_gaps, 1)},
                  {"healthy_p99_us", quantile_of(all.healthy_us, 0.99)},
                  {"machine_stall_p50_ms", quantile_of(stalls, 0.5)},
                  {"machine_stall_max_ms", quantile_of(stalls, 1)}};
  result.targets = {
      {"median gap at most 50 ms",
       "missed after the usual silence and twice its lateness, 10-20; elected in one round, each "
       "of "
       "four hops a turn of six processes on two cores, 4-8",
       result.extra["gap_p50_ms"] <= 50},
      {"p99 of the gaps at most 400 ms", "some rounds more, each after a stall of the machine",
       result.extra["gap_p99_ms"] <= 400}};
  return report.add(result);
}

}  // namespace

Experiment takeover_experiment() {
  const auto options = std::make_shared<TakeoverOptions>();
  return {
      "takeover",
      "Kill the coordinator's process under open-loop load through the proxy, over udp and memif",
      "200 s",
      [options](CLI::App& app) {
        app.add_option("--faults", options->faults, "Number of faults for each transport")
            ->check(CLI::Range(1, 10'000))
            ->capture_default_str();
        app.add_option("--rate", options->rate, "Commands per second")
            ->check(CLI::Range(10, 100'000))
            ->capture_default_str();
        app.add_option("--transport", options->transports, "Measure only these transports")
            ->check(CLI::IsMember({"udp", "memif"}));
      },
      [options](Report& report) -> Status {
        for (const std::string& transport : options->transports) {
          Status done = run_transport(transport, *options, report);
          if (!done) return done;
        }
        return {};
      }};
}

}  // namespace annulus::bench
