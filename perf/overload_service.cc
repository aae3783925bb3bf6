// The program of perf/overload.py and perf/overload_price.py. It is an Annulus with two services of
// its own. With `load` as its first argument, it offers the slow one a rate from many native
// clients. With `time`, one client times commands that cause no overload.
#include <annulus/client.h>
#include <annulus/main.h>

#include <poll.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <string_view>
#include <thread>
#include <vector>

#include "services/kv/kv_codec.h"

namespace {

using annulus::kMillisecond;
using annulus::kSecond;
using annulus::Nanos;

/// It sleeps, so that three replicas on a small machine are as slow as on their own servers.
class Slow final : public annulus::EntityService {
  Target target(std::string_view command) const override { return Target::write(command); }
  Reply execute(Context& entity, std::string_view /*command*/) const override {
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
    return std::to_string(entity.next_id());
  }
};

class Brief final : public annulus::EntityService {
  Target target(std::string_view command) const override { return Target::write(command); }
  Reply execute(Context& entity, std::string_view /*command*/) const override {
    const auto end = std::chrono::steady_clock::now() + std::chrono::microseconds(15);
    while (std::chrono::steady_clock::now() < end) {
    }
    return std::to_string(entity.next_id());
  }
};

struct Outcomes final : annulus::CompletionSink {
  void on_completions(std::span<const annulus::Completion> completions, Nanos /*now*/) override {
    for (const annulus::Completion& each : completions) {
      using enum annulus::CommandStatus;
      ++(each.status == kOk ? good : each.status == kNotSent ? refused : failed);
    }
  }

  std::uint64_t good = 0;
  std::uint64_t refused = 0;
  std::uint64_t failed = 0;
};

struct Sender {
  annulus::Client* client = nullptr;
  annulus::statemachine::SessionHandle session{};
};

class OpenLoop {
 public:
  annulus::Status connect(annulus::RemoteCluster& cluster, int clients) {
    const auto service = cluster.service("slow");
    if (!service) return service.error();
    service_ = *service;
    while (std::ssize(senders_) < clients) {
      const auto client = cluster.make_client(outcomes_);
      if (!client) return client.error();
      const auto session = (*client)->open_session(64);
      if (!session) return session.error();
      senders_.push_back({*client, *session});
      for (const Nanos end = clock_.now() + 10 * kSecond; !(*client)->session_ready(*session);) {
        if (clock_.now() > end) return annulus::Error{"no session was opened in 10 s"};
        (*client)->poll(clock_.now(), 64);
      }
    }
    return {};
  }

  /// The clients take turns. A rate of 0 keeps four commands outstanding instead.
  void run(double rate, Nanos duration) {
    const Nanos begun = clock_.now();
    std::uint64_t offered = 0;
    const auto is_due = [&](Nanos now) {
      if (rate == 0) return offered < 4 + outcomes_.good + outcomes_.refused + outcomes_.failed;
      return static_cast<double>(offered) * kSecond < rate * static_cast<double>(now - begun);
    };
    for (Nanos now = begun; now < begun + duration; now = clock_.now()) {
      for (; is_due(now); ++offered) submit(senders_[offered % senders_.size()], now);
      for (const Sender& sender : senders_) sender.client->poll(clock_.now(), 64);
      std::this_thread::sleep_for(std::chrono::nanoseconds(kMillisecond));
    }
    std::printf("%lu %lu %lu\n", outcomes_.good, outcomes_.refused, outcomes_.failed);
  }

 private:
  void submit(const Sender& sender, Nanos now) {
    std::span<std::byte> body;
    const auto outcome = sender.client->submit(sender.session, service_, 0, 1, 0, now, body);
    if (outcome == annulus::statemachine::SubmitOutcome::kAccepted) {
      body[0] = std::byte{'a'};
    } else {
      ++outcomes_.refused;
    }
  }

  annulus::dataplane::TscClock clock_;
  Outcomes outcomes_;
  std::deque<Sender> senders_;
  std::uint8_t service_ = 0;
};

/// Takes CONFIG CLIENTS RATE SECONDS, and prints the numbers of good, refused and failed commands.
annulus::Status offer_load(char** arguments) {
  OpenLoop loop;  // It has the sink, which has to outlive the cluster's clients.
  const auto cluster = annulus::RemoteCluster::open(arguments[0]);
  if (!cluster) return cluster.error();
  annulus::Status connected = loop.connect(**cluster, std::stoi(arguments[1]));
  if (connected) loop.run(std::stod(arguments[2]), std::stoi(arguments[3]) * kSecond);
  return connected;
}

/// Sends writes with a TTL to "kv", or commands to "brief". The tag of each is its scheduled time.
class TimedLoad final : public annulus::CompletionSink {
 public:
  annulus::Status connect(annulus::RemoteCluster& cluster, const std::string& service,
                          bool admits) {
    const auto id = cluster.service(service);
    if (!id) return id.error();
    service_ = *id;
    is_kv_ = service == "kv";
    const auto client =
        cluster.make_client(*this, [admits](annulus::statemachine::ClientOptions& options) {
          options.admits_by_cost = admits;
        });
    if (!client) return client.error();
    client_ = *client;
    for (auto& session : sessions_) {
      const auto opened = client_->open_session(kWindow);
      if (!opened) return opened.error();
      session = *opened;
      for (const Nanos end = clock_.now() + 10 * kSecond; !client_->session_ready(session);) {
        if (clock_.now() > end) return annulus::Error{"no session was opened in 10 s"};
        poll(clock_.now());
      }
    }
    return {};
  }

  /// A rate of 0 keeps kOutstandingAtPeak commands under way. The first second is not measured.
  annulus::Status run(double rate, Nanos duration) {
    const Nanos begun = clock_.now();
    measured_from_ = begun + kSecond;
    const Nanos end = measured_from_ + duration;
    const double gap = rate == 0 ? 0 : kSecond / rate;
    for (std::uint64_t sent = 0;;) {
      const Nanos now = clock_.now();
      const auto next_at = [&] {
        return rate == 0 ? now : begun + static_cast<Nanos>(static_cast<double>(sent) * gap);
      };
      const auto is_due = [&] {
        return rate == 0 ? client_->outstanding() < kOutstandingAtPeak : next_at() <= now;
      };
      while (next_at() < end && is_due() && submit(sent, next_at(), now)) ++sent;
      if (next_at() >= end && client_->outstanding() == 0) break;
      poll(now);
    }
    if (failed_ != 0 || latencies_.empty()) {
      return annulus::Error{std::to_string(failed_) + " commands have failed"};
    }
    const auto p99 = latencies_.begin() + std::ssize(latencies_) * 99 / 100;
    std::ranges::nth_element(latencies_, p99);
    std::printf("%ld %ld\n", std::ssize(latencies_) * kSecond / (clock_.now() - measured_from_),
                *p99);
    return {};
  }

 private:
  static constexpr std::uint32_t kWindow = 512;
  static constexpr std::uint32_t kOutstandingAtPeak = 2'048;
  static constexpr std::uint64_t kKeys = 100'000;

  void on_completions(std::span<const annulus::Completion> completions, Nanos now) override {
    for (const annulus::Completion& each : completions) {
      if (each.status != annulus::CommandStatus::kOk) ++failed_;
      if (now >= measured_from_) latencies_.push_back(now - static_cast<Nanos>(each.tag));
    }
  }
  bool submit(std::uint64_t number, Nanos scheduled, Nanos now) {
    namespace kv = annulus::statemachine::kv;
    using namespace std::chrono;
    const std::string key = std::to_string(number * 7'919 % (is_kv_ ? kKeys : 256));
    const kv::KvRequest put{
        .op = kv::KvOp::kPutTimed,
        .key = std::as_bytes(std::span(key)),
        .value = value_,
        .first = duration_cast<milliseconds>(system_clock::now().time_since_epoch()).count(),
        .last = 600'000};
    const auto bytes = is_kv_ ? kv::body_bytes(put) : static_cast<std::uint32_t>(key.size());
    std::span<std::byte> body;
    const auto outcome = client_->submit(sessions_[number % sessions_.size()], service_, 0, bytes,
                                         static_cast<std::uint64_t>(scheduled), now, body);
    if (outcome != annulus::statemachine::SubmitOutcome::kAccepted) return false;
    is_kv_ ? kv::encode(put, body) : void(std::ranges::copy(put.key, body.begin()));
    return true;
  }
  void poll(Nanos now) {
    if (client_->poll(now, 64).work != 0) return;
    pollfd readable{client_->wait_descriptor(), POLLIN, 0};
    const timespec longest{0, 200 * annulus::kMicrosecond};
    ppoll(&readable, 1, &longest, nullptr);
  }

  annulus::dataplane::TscClock clock_;
  annulus::Client* client_ = nullptr;
  std::array<annulus::statemachine::SessionHandle, 16> sessions_{};
  std::uint8_t service_ = 0;
  bool is_kv_ = false;
  std::array<std::byte, 256> value_{};
  Nanos measured_from_ = annulus::kNever;
  std::vector<Nanos> latencies_;
  std::uint64_t failed_ = 0;
};

/// Takes CONFIG SERVICE on|off RATE SECONDS, and prints the achieved rate and the p99 in ns.
annulus::Status time_load(char** arguments) {
  TimedLoad load;
  const auto cluster = annulus::RemoteCluster::open(arguments[0]);
  if (!cluster) return cluster.error();
  const annulus::Status connected =
      load.connect(**cluster, arguments[1], std::string_view(arguments[2]) == "on");
  if (!connected) return connected;
  return load.run(std::stod(arguments[3]), std::stoi(arguments[4]) * kSecond);
}

}  // namespace

int main(int argc, char** argv) {
  const std::vector services{annulus::entity_service<Slow>("slow"),
                             annulus::entity_service<Brief>("brief"), annulus::kv_service()};
  const bool loads = argc == 6 && std::string_view(argv[1]) == "load";
  const bool times = argc == 7 && std::string_view(argv[1]) == "time";
  if (!loads && !times) return annulus::main(argc, argv, services);
  annulus::Status done = annulus::offer_services(services);
  if (done) done = loads ? offer_load(argv + 2) : time_load(argv + 2);
  if (!done) std::fprintf(stderr, "error: %s\n", done.error().message.c_str());
  return done ? 0 : 1;
}
