#include "consensus/learner/native_clients.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// A client has one of so many places, and takes that of the one that has been silent the longest.
constexpr std::size_t kClientPlaces = 16;
/// A client that has not reported for so long has no load.
constexpr Nanos kRateHoldsFor = kSecond;

}  // namespace

void NativeClients::on_report(const Received& in, Nanos now) {
  const auto& report = message<ClientReport>(in.frame);
  const std::uint64_t client = in.frame.header->sender_epoch;
  const auto places =
      std::span(clients_).subspan(client % (clients_.size() - kClientPlaces), kClientPlaces);
  auto place = std::ranges::find(places, client, &Client::epoch);
  if (place == places.end()) {
    place = std::ranges::min_element(places, {},
                                     [](const Client& each) { return each.active_until.get(); });
    place->epoch = client;
    place->timeouts = report.timeouts_total - report.timeouts;
  }
  if (report.timeouts_total > place->timeouts) {
    timeouts_.add(report.timeouts_total - place->timeouts);
    place->timeouts = report.timeouts_total;
  }
  place->active_until.set(static_cast<std::uint64_t>(now + kActiveFor));
  place->commands_per_second.set(report.commands_per_second);
  for (const LatencyCount& each : entries<LatencyCount>(report, report.count)) {
    latency_.add_to_bucket(each.bucket, each.commands);
    commands_.add(each.commands);
  }
}

std::uint64_t NativeClients::count(Nanos now) const {
  return static_cast<std::uint64_t>(std::ranges::count_if(clients_, [now](const Client& each) {
    return static_cast<Nanos>(each.active_until.get()) > now;
  }));
}

std::uint64_t NativeClients::commands_per_second(Nanos now) const {
  std::uint64_t sum = 0;
  for (const Client& each : clients_) {
    const Nanos reported_at = static_cast<Nanos>(each.active_until.get()) - kActiveFor;
    if (now - reported_at < kRateHoldsFor) sum += each.commands_per_second.get();
  }
  return sum;
}

void NativeClients::add_counters(dataplane::Registry& registry, const std::string& node) const {
  using dataplane::TscClock;
  registry.add({node, kNativeStage, "clients", [this] { return count(TscClock().now()); }});
  registry.add({node, kNativeStage, "commands_per_second",
                [this] { return commands_per_second(TscClock().now()); }});
  registry.add({node, kNativeStage, "commands", [this] { return commands_.get(); }});
  registry.add({node, kNativeStage, "timeouts", [this] { return timeouts(); }});
  registry.add(node, kNativeLatency, latency_);
}

}  // namespace annulus::consensus
