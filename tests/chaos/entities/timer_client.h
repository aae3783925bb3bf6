// Sets timers in a few entities of the journal through one server, reads their clocks, and follows
// their events. The clients of all servers use the same entities, and share their TimerChecks.
#pragma once

#include <array>
#include <cstdint>
#include <string>

#include "tests/chaos/entities/timer_checks.h"
#include "tests/chaos/feature_checks.h"
#include "tests/chaos/pipeline.h"

namespace annulus::chaos {

class TimerClient {
 public:
  static constexpr std::size_t kEntities = 8;
  using Checks = std::array<TimerChecks, kEntities>;

  TimerClient(const Network& network, std::uint32_t server, std::uint64_t seed, Checks& checks,
              const FeatureChecks& features)
      : server_(server),
        random_(seed + server),
        checks_(checks),
        features_(features),
        commands_(network, server),
        subscriber_(network, server) {}

  /// A silent client sends nothing new.
  void poll(bool is_silent);
  /// It sets no more timers, so the pending ones must fire without a write to their entities.
  void finish() { is_finishing_ = true; }
  /// Fails with the first violation.
  const Status& status() const { return status_; }
  /// Succeeds once it has seen every timer fire.
  Status check_finished() const;

 private:
  struct Cursor {
    std::string text = "0";
    std::uint64_t seen = 0;
  };

  void set_timer(std::size_t entity);
  void read_clock(std::size_t entity);
  void read_events(std::size_t entity);
  void expect(const Status& judged, std::size_t entity);
  Error located(const Error& anomaly, std::size_t entity) const;

  const std::uint32_t server_;
  bench::Random random_;
  Checks& checks_;
  const FeatureChecks& features_;  // It knows when the time may fall behind.
  Pipeline commands_;
  Pipeline subscriber_;
  std::array<Cursor, kEntities> cursors_;
  std::uint64_t event_reads_ = 0;
  Nanos send_at_ = 0;
  bool is_finishing_ = false;
  Status status_;
};

}  // namespace annulus::chaos
