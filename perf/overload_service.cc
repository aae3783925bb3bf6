// The program of perf/overload.py. It is an Annulus with a slow service of its own, and with `load`
// as its first argument it offers that service a rate from many native clients.
#include <annulus/client.h>
#include <annulus/main.h>

#include <chrono>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <string_view>
#include <thread>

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

}  // namespace

int main(int argc, char** argv) {
  const std::vector services{annulus::entity_service<Slow>("slow"), annulus::kv_service()};
  if (argc != 6 || std::string_view(argv[1]) != "load") return annulus::main(argc, argv, services);
  annulus::Status done = annulus::offer_services(services);
  if (done) done = offer_load(argv + 2);
  if (!done) std::fprintf(stderr, "error: %s\n", done.error().message.c_str());
  return done ? 0 : 1;
}
