// Moves the clocks of entity services, and has their due timers run. It is an ordinary client, of
// which every replica runs one. A driver that sees another's tick stands by, and takes over when
// the clock stops. Every request is harmless when it is repeated, so two drivers at once
// only cost time. One core owns it.
#pragma once

#include <array>
#include <atomic>
#include <bitset>
#include <cstdint>
#include <optional>
#include <string_view>
#include <vector>

#include "consensus/clock/cluster_clock.h"
#include "consensus/clock/tick_gate.h"
#include "services/entity/entity_protocol.h"
#include "statemachine/client.h"

namespace annulus::statemachine::entity {

class TimerDriver final : public dataplane::Stage, private CompletionSink {
 public:
  /// Each tick is stored for every key class, so the shorter interval is only for due timers. The
  /// longer one leaves time to decide a tick before commands have to wait for it.
  static constexpr Nanos kTickInterval = consensus::TickGate::kTickAgeMax * 3 / 4;
  static constexpr Nanos kTickIntervalMin = 25 * kMillisecond;

  struct Options {
    std::vector<std::uint8_t> services;  // the ids of the entity services
    std::uint32_t rank = 0;              // Drivers with lower ranks take over sooner.
  };

  /// `transport` and `host` outlive it, and are all that it knows of the world.
  TimerDriver(const Options& options, const ClientOptions& client,
              const consensus::Configuration& configuration, dataplane::Transport& transport,
              const consensus::HostClock& host);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  /// From now on it only ticks, so that no timer runs after the last checkpoint. Any thread.
  void stop_timers() { runs_timers_.store(false, std::memory_order_relaxed); }
  const char* name() const override { return "timer_driver"; }
  int wait_descriptor() const override { return client_.wait_descriptor(); }

 private:
  using Classes = std::bitset<8 * sizeof(TimerStatusPart::due)>;

  struct Driven {
    std::uint8_t id = 0;
    Nanos tick_at = 0;
    Nanos ask_at = kNever;  // for the status
    Nanos ticked_at = 0;
    // These are the times in this driver's last two ticks.
    std::uint64_t tick_ms = 0;
    std::uint64_t earlier_tick_ms = 0;
    std::uint64_t seen_ms = 0;  // in the latest tick of another driver
    /// The service's now() is this far ahead of the driver's calendar time. It is 0 unless one of
    /// the two has been wrong by more than the tolerance.
    std::int64_t lead_ms = 0;
    Nanos keeps_lag_until = 0;
    std::uint16_t tick_number = 0;
    bool stands_by = false;
    bool is_provisional = false;
    std::uint16_t last_class = 0;  // The due classes take turns.
    Classes due{};
    Classes running{};
    Classes refused{};  // Their last timers have found the service full.
    std::array<std::uint32_t, Classes().size()> extra_growth{};  // of the latest or next request
  };
  /// It is the tag of a request.
  struct Request {
    std::uint8_t service = 0;  // the index in services_
    RequestKind kind{};
    std::uint16_t key_class = 0;  // or the number of a tick
    std::uint16_t partition = 0;
    std::uint16_t flags = 0;
  };

  bool prepare(Nanos now);
  void correct_time(Nanos now);
  void settle_lead(Driven& service, Nanos now);
  std::int64_t calendar_ms() { return clock_.now_ms() - clock_.offset().ms; }
  std::uint64_t time_ms(const Driven& service);
  bool can_tick(Nanos now);
  std::uint8_t tick_flags(const Driven& service);
  void send_due(std::uint8_t index, Nanos now);
  void tick(std::uint8_t index, Nanos now);
  void run_timers(std::uint8_t index, Nanos now);
  bool submit_to_groups(Request request, std::string_view body, Nanos now);
  bool submit(const Request& request, std::string_view body, Nanos now);
  void on_completions(std::span<const Completion> completions, Nanos now) override;
  void on_timers_run(const Request& request, CommandStatus status, std::string_view reply,
                     Nanos now);
  void learn(Driven& service, const TimerStatus& status);
  static void on_ticked(Driven& service, const Request& tick, const TimerStatus& status, Nanos now);
  void on_status(Driven& service, const TimerStatus& status, Nanos now);

  const Nanos patience_;
  const bool is_unreplicated_;
  /// Its calendar time follows the acceptors' clocks, also when they jump.
  consensus::ClusterClock clock_;
  Client client_;
  std::optional<SessionHandle> session_;
  std::atomic<bool> runs_timers_{true};  // Nothing is published through it.
  Nanos open_at_ = 0;
  Nanos unsupported_at_ = -kSecond;  // when it last had no recent readings of a majority
  std::vector<Driven> services_;
};

}  // namespace annulus::statemachine::entity
