#include "tests/chaos/load.h"

#include <algorithm>
#include <cmath>
#include <span>

namespace annulus::chaos {
namespace {

/// Each server has one connection of each style.
struct ConnectionStyle {
  std::uint64_t write_percent;
  std::uint64_t burst_max;
  std::size_t outstanding_max;
};
constexpr std::size_t kPipelinedMax = 64;
/// The last two also take the races.
constexpr ConnectionStyle kStyles[] = {
    {0, 2, kPipelinedMax}, {50, 1, 1}, {30, 3, kPipelinedMax}, {60, 8, kPipelinedMax}};

}  // namespace

Load::Load(const RunOptions& options, const Network& network, Workload workload,
           std::unique_ptr<NativeClient> native, bool subscribes, History& history)
    : rate_(options.rate),
      random_(~options.seed),
      workload_(std::move(workload)),
      native_(std::move(native)) {
  for (std::uint32_t server = 0; server < kServers; ++server) {
    for (std::size_t i = 0; i < std::size(kStyles); ++i) {
      connections_.emplace_back(network, server, history);
    }
    if (subscribes) subscribers_.emplace_back(network, server, history).subscribe();
  }
}

void Load::poll() {
  const Nanos now = run_time();
  send_at_ = std::max(send_at_, now - 50 * kMillisecond);
  while (phase_ == Phase::kRunning && send_at_ <= now) {
    const double mean_gap =
        static_cast<double>(send_burst()) * kSecond / (is_throttled_ ? rate_ / 10 : rate_);
    send_at_ += static_cast<Nanos>(-std::log1p(-random_.unit()) * mean_gap);
  }
  if (phase_ == Phase::kDraining && is_idle()) phase_ = Phase::kReading;
  if (phase_ == Phase::kReading && send_at_ <= now) send_final_reads();
  std::vector<const Transaction*> ended;
  native_->poll(ended);
  for (Connection& connection : connections_) connection.poll(ended);
  for (Connection& subscriber : subscribers_) subscriber.poll(ended);
  for (CachingClient& cache : caches_) cache.poll();
  for (std::size_t i = 0; i < feature_clients_.size(); ++i) feature_clients_[i].poll(is_silent_[i]);
  for (std::size_t i = 0; i < timer_clients_.size(); ++i) timer_clients_[i].poll(is_silent_[i]);
  if (gateways_) gateways_->poll();
  for (const Transaction* each : ended) {
    if (!caches_.empty() && phase_ == Phase::kRunning) {
      caches_[each->id % caches_.size()].read(each->accesses.front().key);
    }
    if (each->outcome == Outcome::kAnswered) {
      Nanos& served = served_[each->client][each->writes()];
      served = std::max(served, each->sent);
    } else if (phase_ == Phase::kReading && each->outcome != Outcome::kUnexpected) {
      unread_.push_back({.accesses = each->accesses});
      send_at_ = now + 100 * kMillisecond;
    }
  }
}

std::uint64_t Load::send_burst() {
  if (random_.below(4) == 0 && !is_silent_[kNativeClient]) {
    const std::uint64_t count = 1 + random_.below(4);
    for (std::uint64_t i = 0; i < count; ++i) {
      native_->submit(workload_.draw_native(random_.below(2) == 0));
    }
    return count;
  }
  if (random_.below(16) == 0) return send_race();
  const std::uint64_t index = random_.below(connections_.size());
  Connection& connection = connections_[index];
  const ConnectionStyle& style = kStyles[index % std::size(kStyles)];
  const std::uint64_t count = 1 + random_.below(style.burst_max);
  if (is_silent_[index / std::size(kStyles)]) return count;
  if (!connection.is_open() || connection.outstanding() >= style.outstanding_max) return count;
  for (std::uint64_t i = 0; i < count; ++i) {
    connection.submit(workload_.draw(random_.below(100) < style.write_percent));
  }
  return count;
}

/// Independent bursts seldom share a batch, so they would not test the order within one.
std::uint64_t Load::send_race() {
  const std::uint64_t server = random_.below(kServers);
  const auto pair = std::span(connections_).subspan((server + 1) * std::size(kStyles) - 2, 2);
  const auto has_room = [](const Connection& each) {
    return each.is_open() && each.outstanding() < kPipelinedMax;
  };
  if (is_silent_[server] || !std::ranges::all_of(pair, has_room)) return 1;
  Workload::Race race = workload_.draw_race();
  const std::uint64_t reader = random_.below(2);
  for (Transaction& each : race.reader) pair[reader].submit(std::move(each));
  for (Transaction& each : race.writer) pair[1 - reader].submit(std::move(each));
  return race.reader.size() + race.writer.size();
}

void Load::finish() {
  phase_ = Phase::kDraining;
  feature_clients_.clear();
  for (TimerClient& client : timer_clients_) client.finish();
  unread_ = workload_.final_reads();
}

void Load::send_final_reads() {
  for (Connection& connection : connections_) {
    while (!unread_.empty() && connection.is_open() && connection.outstanding() < 8) {
      connection.submit(std::move(unread_.back()));
      unread_.pop_back();
    }
  }
}

bool Load::is_idle() const {
  return native_->outstanding() == 0 &&
         std::ranges::none_of(connections_, &Connection::outstanding);
}

bool Load::is_served_since(std::uint32_t client, Nanos time) const {
  return std::ranges::min(served_[client]) > time;
}

std::uint64_t Load::connections_lost() const {
  std::uint64_t sum = 0;
  for (const Connection& connection : connections_) sum += connection.losses();
  return sum;
}

std::uint64_t Load::notifications() const {
  std::uint64_t sum = 0;
  for (const Connection& subscriber : subscribers_) sum += subscriber.messages();
  return sum;
}

}  // namespace annulus::chaos
