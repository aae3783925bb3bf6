// Paces the workload over several connections to each server and the native client. What a client
// cannot take is dropped, so an outage is not followed by a flood.
#pragma once

#include "tests/chaos/caching_client.h"
#include "tests/chaos/connection.h"
#include "tests/chaos/entities/gateways.h"
#include "tests/chaos/entities/timer_client.h"
#include "tests/chaos/feature_client.h"
#include "tests/chaos/native_client.h"
#include "tests/chaos/users/leaving_user.h"
#include "tests/chaos/workload.h"

namespace annulus::chaos {

class Load {
 public:
  Load(const RunOptions& options, const Network& network, Workload workload,
       std::unique_ptr<NativeClient> native, bool subscribes, History& history);

  void poll();
  /// These clients read some of the keys that the others have just used.
  std::vector<CachingClient>& caches() { return caches_; }
  /// With --everything there is one for each server, until the workload ends.
  std::deque<FeatureClient>& feature_clients() { return feature_clients_; }
  /// With the journal there is one for each server.
  std::deque<TimerClient>& timer_clients() { return timer_clients_; }
  /// They exist with the journal.
  std::optional<Gateways>& gateways() { return gateways_; }
  /// With Settings::users there is one for each server, until the faults end. The caller polls
  /// them.
  std::deque<LeavingUser>& leaving_users() { return leaving_users_; }
  const Workload& workload() const { return workload_; }
  /// A silent client sends no new transactions.
  void set_silent(std::uint32_t client, bool is_silent) { is_silent_[client] = is_silent; }
  bool is_silent(std::uint32_t client) const { return is_silent_[client]; }
  bool is_silent() const { return std::ranges::count(is_silent_, false) == 0; }
  /// A throttled load has a tenth of its rate.
  void set_throttled(bool is_throttled) { is_throttled_ = is_throttled; }
  /// Ends the workload. Once all of it has ended, every key is read until that succeeds.
  void finish();
  bool is_finished() const { return phase_ == Phase::kReading && unread_.empty() && is_idle(); }

  /// Whether the client has got answers to a read and a write that it sent after `time`.
  bool is_served_since(std::uint32_t client, Nanos time) const;
  std::uint64_t connections_lost() const;
  std::uint64_t notifications() const;

 private:
  enum class Phase : std::uint8_t { kRunning, kDraining, kReading };

  /// Returns the number of transactions that it counts for.
  std::uint64_t send_burst();
  std::uint64_t send_race();
  void send_final_reads();
  bool is_idle() const;

  const double rate_;
  bench::Random random_;
  Workload workload_;
  const std::unique_ptr<NativeClient> native_;
  std::vector<Connection> connections_;
  std::vector<Connection> subscribers_;
  std::vector<CachingClient> caches_;
  std::deque<FeatureClient> feature_clients_;
  std::deque<TimerClient> timer_clients_;
  std::optional<Gateways> gateways_;
  std::deque<LeavingUser> leaving_users_;
  Phase phase_ = Phase::kRunning;
  std::array<bool, kNativeClient + 1> is_silent_{};
  bool is_throttled_ = false;
  Nanos send_at_ = 0;
  std::vector<Transaction> unread_;
  /// When each client sent its last answered read and write.
  std::array<std::array<Nanos, 2>, kNativeClient + 1> served_{};
};

}  // namespace annulus::chaos
