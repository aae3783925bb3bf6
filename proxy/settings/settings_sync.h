// Keeps SharedState::cluster_settings up to date, and changes them for clients. Each thread has
// one, and whichever reads a new version applies it to all threads. The first thread also reads
// when a hint says so, and once a second. A proxy without clients in a cluster without settings
// reads only before it removes expired keys, so that the cluster stays idle.
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <string>

#include "proxy/cluster/session_pool.h"
#include "proxy/connection/reply_queue.h"
#include "proxy/jobs/background_job.h"
#include "proxy/settings/cluster_settings.h"

namespace annulus::proxy {

class SettingsSync final : public BackgroundJob {
 public:
  struct Outcome {
    std::string error{};  // If there is one, the edit is discarded.
    std::string reply = "+OK\r\n";
  };
  /// It is called with a copy of the newest settings, and again if another change came first.
  using Edit = std::function<Outcome(ClusterSettings& settings)>;

  SettingsSync(ThreadState& state, statemachine::PartitionedClient& client, SessionPool& sessions,
               ConnectionTable& connections, ReplyQueue& replies)
      : state_(state),
        client_(client),
        sessions_(sessions),
        connections_(connections),
        replies_(replies) {}

  /// Returns whether the proxy has not tried to read the settings lately, or has never read them.
  bool is_outdated(Nanos now) const;
  /// Returns false, and reads the settings, if a proxy without clients may have missed a change.
  bool ensure_current(Nanos now);
  /// Parks a connection until the settings were read again, for a second at most, and then sets
  /// Connection::has_read_settings. Returns false if the cluster cannot be asked now.
  bool read_for(Connection& connection, Nanos now);
  /// Parks a connection that has no pending commands until the change is made, and answers it.
  void change_for(Connection& connection, Edit edit, Nanos now);

  void poll(Nanos now) override {
    if (now >= read_at_ || !readers_.empty() || !changes_.empty()) advance(now);
  }
  Nanos deadline(Nanos now) const override {
    if (!readers_.empty() || !changes_.empty()) return now + kMillisecond;
    return read_at_ > now ? read_at_ : kNever;
  }
  void on_hint(std::uint64_t topic, Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  enum class Step : std::uint8_t { kIdle, kReading, kWriting, kSpreading };
  struct Waiter {
    Connection* connection = nullptr;  // It is null for a change of the proxy's own.
    std::uint64_t connection_id = 0;   // The connection is gone if its id has changed.
    Nanos ends_at = 0;
    bool is_covered = false;  // A reading was sent after it had come.
    bool is_muted = false;
    Edit edit{};
    std::string reply{};
  };

  bool can_ask() const;
  void advance(Nanos now);
  bool reads_periodically() const;
  bool is_reading_due(Nanos now) const;
  void read(Nanos now);
  void write(Nanos now);
  bool submit(redis::Arguments arguments, std::uint8_t flags, Nanos now);
  void take_reading(const statemachine::Completion& completion, Nanos now);
  void take_writing(const statemachine::Completion& completion, Nanos now);
  void install(std::uint64_t version, std::string_view text, Nanos now);
  void apply_configured_policy(Nanos now);
  void resume_reader();
  void finish_change(std::string_view error = {});

  ThreadState& state_;
  statemachine::PartitionedClient& client_;
  SessionPool& sessions_;
  ConnectionTable& connections_;
  ReplyQueue& replies_;
  std::deque<Waiter> readers_;
  std::deque<Waiter> changes_;  // Only the first is under way.
  Step step_ = Step::kIdle;
  Nanos read_at_ = state_.is_first() ? 0 : kNever;
  Nanos spread_at_ = 0;
  std::uint64_t version_sent_ = 0;
  std::string text_sent_;
  std::uint16_t feature_level_ = 0;
  bool is_listening_ = false;
  bool is_hinted_ = false;
  bool has_applied_policy_ = !state_.is_first();
  bool has_warned_of_level_ = false;
};

}  // namespace annulus::proxy
