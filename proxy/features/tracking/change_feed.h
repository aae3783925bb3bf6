// Finds out for one thread which keys have changed in the cluster. While it runs, it renews the
// lease of the replicas' change logs, and reads the logs of all partitions in numbered rounds. Its
// cursors are instances, so any replica can answer. Tracking drives it.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "consensus/clock/cluster_clock.h"
#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"

namespace annulus::proxy {

struct KeyChange {
  std::uint64_t instance = 0;
  std::string_view name;  // without its database, as in Redis
  std::uint64_t write_id = 0;
};

class ChangeFeed final : public BackgroundJob {
 public:
  enum class State : std::uint8_t {
    kOff,
    kStarting,
    kLive,
    kBroken,  // It misses changes, and keeps trying.
  };
  struct Round {
    /// Any key may have changed, because of a flush or because changes were missed.
    bool changes_all = false;
    std::vector<KeyChange> changes;  // sorted by instance, and valid until the next send()
  };

  ChangeFeed(ThreadState& thread, statemachine::Client& client, SessionPool& sessions,
             consensus::ClusterClock& time)
      : thread_(thread), client_(client), sessions_(sessions), time_(time) {}

  State state() const { return state_; }
  void start(Nanos now);
  /// Returns false while a command is in flight.
  bool try_stop();

  /// The number of rounds that have ended.
  std::uint64_t rounds() const { return rounds_; }
  /// The last round that did not name every changed key, such as the first one after a start.
  std::uint64_t last_gap() const { return last_gap_; }
  /// Asks for a round that begins after this call, and returns its number.
  std::uint64_t request_round() { return wanted_ = rounds_ + (is_reading_ ? 2 : 1); }
  /// The rounds so far have reported all changes up to this instance.
  std::uint64_t reported_through() const;

  void on_hint(std::uint64_t topic, Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;
  // These two need a state other than kOff.
  /// Returns the round that has just ended, or the news that the feed has broken.
  std::optional<Round> take_round(Nanos now);
  void send(Nanos now);

  Nanos deadline(Nanos now) const override { return state_ == State::kOff ? kNever : due_at(now); }

 private:
  enum class Step : std::uint8_t { kUnsent, kSent, kAnswered };

  struct Partition {
    std::uint32_t place = 0;
    std::int64_t classes = 0;
    std::uint64_t cursor = 0;
    Nanos lease_sent_at = 0;
    Nanos lease_due_at = 0;  // kNever while a renewal is in flight
    Step step = Step::kAnswered;
    // These describe the last answer.
    statemachine::CommandStatus status{};
    std::uint64_t as_of = 0;
    std::string reply{};
  };

  Nanos due_at(Nanos now) const;
  bool is_waiting() const;
  void follow_groups();
  Nanos round_due_at() const;
  Round end_round(Nanos now);
  Round lose_changes();
  bool submit(const statemachine::kv::KvRequest& request, std::size_t index, Nanos now);

  ThreadState& thread_;
  statemachine::Client& client_;
  SessionPool& sessions_;
  consensus::ClusterClock& time_;
  std::vector<Partition> partitions_;  // one for each group of replicas
  std::uint32_t group_starts_ = 0;
  State state_ = State::kOff;
  bool is_reading_ = false;
  bool is_hinted_ = false;
  bool has_failed_ = false;  // in the last round
  std::uint64_t rounds_ = 0;
  std::uint64_t last_gap_ = 0;
  std::uint64_t wanted_ = 0;
  Nanos round_begun_at_ = 0;
  Nanos submitted_at_ = 0;
  Nanos heard_at_ = 0;
};

}  // namespace annulus::proxy
