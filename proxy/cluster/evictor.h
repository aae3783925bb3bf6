// Keeps the store below its limit while there is an eviction policy. In each round it surveys a
// replica, and orders the victims and the reads that this one names, and any records that it passes
// on to the other replicas (services/kv/eviction/use_exchange.h). The thread's writes wait once
// they have used up the last round's allowance, so they do not outrun the eviction. Each thread has
// one, which also copies a changed policy from the settings to the partitions.
#pragma once

#include <cstdint>
#include <deque>
#include <optional>
#include <span>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/connections/connection.h"

namespace annulus::proxy {

class Evictor final : public BackgroundJob {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kBeforeCommands;

  /// A body of `whole_bytes_max` fits one batch.
  Evictor(const ThreadState& state, SessionPool& sessions, std::uint32_t whole_bytes_max)
      : state_(state), sessions_(sessions), whole_bytes_max_(whole_bytes_max) {}

  /// Whether the cluster has ever had a policy. If not, admits() and charge() are not needed.
  bool is_in_use() const { return state_.eviction.bits != 0; }
  /// Returns false if a write has to wait. `place` may be that of several partitions.
  bool admits(std::uint32_t place, std::uint32_t body_bytes, Nanos now);
  /// An admitted write was sent.
  void charge(const Connection& connection, std::uint32_t place, std::uint32_t body_bytes);
  /// Withdraws the allowances, and begins new rounds.
  void on_limit_changed();

  void poll(Nanos now) override {
    if (is_in_use()) advance(now);
  }
  Nanos deadline(Nanos now) const override { return is_in_use() ? earliest_work(now) : kNever; }
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  enum class Step : std::uint8_t { kIdle, kSettingRule, kSurveying, kEvicting };

  /// A group of replicas, at the index of its first partition.
  struct Partition {
    bool is_in_use = false;
    /// The two sides of a split share their memory until it ends, so the first one acts for both.
    std::uint32_t leader = 0;
    std::optional<std::uint8_t> group;

    Step step = Step::kIdle;
    std::deque<std::vector<std::byte>> unsent;
    std::uint32_t in_flight = 0;
    bool has_failed = false;   // in this step
    bool is_outdated = false;  // The rule or the limit has changed during this round.
    bool needs_rule = false;

    bool is_urgent = false;
    bool is_busy = false;
    bool has_writes = false;  // since the last survey
    /// One more than the thread's commands up to the last survey, or 0 if that has found work.
    std::uint64_t commands_seen = 0;
    Nanos surveyed_at = 0;
    Nanos retry_at = 0;

    std::int64_t allowance_bytes = 0;  // of the last survey
    std::int64_t credit_bytes = 0;     // that is left
    /// Each write is charged at least this. It is raised when writes have added far more than their
    /// size, as SETBIT, COPY and scripts can.
    std::int64_t charge_bytes_min = 0;
    std::int64_t waiting_bytes = 0;   // of the largest write that waits
    std::int64_t surveyed_bytes = 0;  // of the write for which this round makes room
    Nanos held_since = kNever;
  };

  /// It goes in pieces, which a survey can overtake. Its connection sends nothing else meanwhile.
  struct LongWrite {
    const Connection* connection;
    std::uint64_t connection_id;
    std::uint32_t bytes;
  };

  std::int64_t long_bytes_in_flight();
  bool follow_settings();
  std::span<Partition> partitions_of(std::uint32_t place);
  Nanos due_at(std::uint32_t place) const;
  Nanos earliest_work(Nanos now) const;
  void advance(Nanos now);
  void begin_round(std::uint32_t place, Nanos now);
  void send(std::uint32_t place, Nanos now);
  bool take_survey(Partition& partition, std::span<const std::byte> answer);
  bool take_exchange(Partition& partition, std::span<const std::byte>& answer) const;
  std::size_t items_bytes_max(std::size_t item_bytes) const;
  void queue_evictions(Partition& partition, std::span<const std::byte> victims,
                       std::span<const std::byte> uses) const;
  static void end_round(Partition& partition, Nanos now);

  const ThreadState& state_;
  SessionPool& sessions_;
  const std::uint32_t whole_bytes_max_;
  statemachine::kv::EvictionRule rule_;  // that it has last seen in the settings
  std::uint32_t group_starts_ = 0;
  std::vector<Partition> partitions_;
  std::vector<LongWrite> long_writes_;
};

}  // namespace annulus::proxy
