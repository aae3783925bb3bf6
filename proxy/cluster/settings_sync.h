// Keeps SharedState::cluster_settings up to date, and changes them for clients. Each thread has
// one, and whichever reads a new version applies it to all threads. The first thread also reads
// when a hint says so, and once a second. A proxy without clients in a cluster without settings
// reads only before it removes expired keys, so that the cluster stays idle. A change is answered
// once the replicas enforce it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <functional>
#include <string>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/cluster/session_pool.h"
#include "proxy/connections/reply_queue.h"
#include "proxy/state/grants.h"

namespace annulus::proxy {

class SettingsSync final : public BackgroundJob {
 public:
  struct Outcome {
    std::string error{};  // If there is one, the edit is discarded.
    std::string reply = "+OK\r\n";
  };
  /// It is called with a copy of the newest settings, and again if another change came first.
  using Edit = std::function<Outcome(ClusterSettings& settings)>;

  class Sink {
   public:
    /// All threads are paused, and have the new settings. They are woken afterwards.
    virtual void on_new_settings(bool were_users_known) = 0;

   protected:
    ~Sink() = default;
  };

  SettingsSync(ThreadState& state, statemachine::Client& client, SessionPool& sessions,
               ConnectionTable& connections, ReplyQueue& replies, Sink& sink)
      : state_(state),
        client_(client),
        sessions_(sessions),
        connections_(connections),
        replies_(replies),
        sink_(sink) {}

  /// Returns whether the proxy has not tried to read the settings lately, or has never read them.
  bool is_outdated(Nanos now) const;
  /// Returns false, and reads the settings, if a proxy without clients may have missed a change.
  bool ensure_current(Nanos now);
  /// Parks a connection until the settings were read again, for a second at most, and then sets
  /// Connection::has_read_settings. Returns false if the cluster cannot be asked now.
  bool read_for(Connection& connection, Nanos now);
  /// Works like read_for(), for a command that could be executed without. It asks also if the proxy
  /// is not ready, which may only have stalled, but nobody waits for a cluster that is silent.
  bool confirm_for(Connection& connection, Nanos now);
  /// Has a reading begin after this call, and repeats it if it times out.
  void request_reading() { is_reading_requested_ = state_.options.services.kv != 0; }
  bool is_confirmed(SettingsReadings::Ticket ticket) const {
    return state_.options.services.kv == 0 || state_.shared.settings_readings.is_confirmed(ticket);
  }
  /// The replicas have refused a command of this connection, which is null if it is gone.
  void on_revoked(Connection* connection);
  /// Parks a connection that has no pending commands until the change is made, and answers it.
  void change_for(Connection& connection, Edit edit, Nanos now);

  void poll(Nanos now) override {
    if (now >= std::min(read_at_, announce_at_) || has_work()) advance(now);
  }
  Nanos deadline(Nanos now) const override {
    if (has_work()) return now + kMillisecond;
    return std::min(announce_at_, read_at_ > now ? read_at_ : kNever);
  }
  void on_hint(std::uint64_t topic, Nanos now) override;
  void on_answer(const statemachine::Completion& completion, Nanos now) override;

 private:
  /// The phase of the first change, which has a command in flight in kWriting and kAnnounced.
  enum class Step : std::uint8_t { kIdle, kWriting, kSpreading, kAnnouncing, kAnnounced };
  struct Announcement {
    std::uint8_t service = 0;
    std::vector<std::byte> body;
  };
  struct Waiter {
    /// Returns null if the client has left, or if there never was one.
    Connection* client() const {
      return connection != nullptr && connection->id == connection_id ? connection : nullptr;
    }

    Connection* connection = nullptr;  // It is null for a change of the proxy's own.
    std::uint64_t connection_id = 0;   // The connection is gone if its id has changed.
    Nanos ends_at = 0;
    bool is_sent_for = false;      // A reading was sent after it had come.
    bool is_covered = false;       // Such a reading has succeeded.
    bool is_precaution = false;    // See confirm_for().
    bool has_handed_over = false;  // the choice of events to the replicas
    bool is_made = false;  // The settings have the change, and only its announcement is left.
    bool is_muted = false;
    Grant grant = 0;  // under which the change was admitted
    Edit edit{};      // Without one, a change only announces the present settings.
    std::string reply{};
  };

  bool can_ask() const;
  bool has_work() const {
    return (is_reading_requested_ && !is_reading_) || !readers_.empty() || !changes_.empty();
  }
  void advance(Nanos now);
  void advance_change(Nanos now);
  bool reads_periodically() const;
  bool is_reading_due(Nanos now) const;
  void read(Nanos now);
  void write(Nanos now);
  void begin_announcing(Nanos now);
  void queue_pages(const std::vector<statemachine::SettingsPage>& pages);
  void announce(Nanos now);
  bool submit(redis::Arguments arguments, std::uint8_t flags, Nanos now);
  void take_reading(const statemachine::Completion& completion, Nanos now);
  void take_writing(const statemachine::Completion& completion, Nanos now);
  void take_announcement(statemachine::CommandStatus status);
  void install(std::uint64_t version_sent, std::uint64_t version, std::string_view text, Nanos now);
  void plan_announcement(Nanos now);
  void apply_configured_policy(Nanos now);
  void resume_reader();
  void finish_change(std::string_view error = {});

  ThreadState& state_;
  statemachine::Client& client_;
  SessionPool& sessions_;
  ConnectionTable& connections_;
  ReplyQueue& replies_;
  Sink& sink_;
  std::deque<Waiter> readers_;
  std::deque<Waiter> changes_;  // Only the first is under way.
  Step step_ = Step::kIdle;
  Nanos read_at_ = state_.is_first() ? 0 : kNever;
  bool is_reading_ = false;
  std::uint64_t reading_number_ = 0;  // of the reading that is in flight
  Nanos reading_sent_at_ = 0;
  std::uint64_t version_known_ = 0;   // when that reading was sent
  std::uint64_t version_edited_ = 0;  // by the change that is under way
  std::string text_sent_;
  bool has_narrowed_ = false;  // That change takes rights from a user who remains.
  Nanos spread_at_ = 0;
  std::deque<Announcement> announcements_;
  /// The first thread announces each version too, because the proxy that has made it may have died.
  Nanos announce_at_ = kNever;
  std::uint64_t version_announced_ = 0;
  consensus::Rules rules_{consensus::kOldestServedLevel};
  bool is_listening_ = false;
  bool is_hinted_ = false;
  bool is_reading_requested_ = false;
  bool has_applied_policy_ = !state_.is_first();
};

}  // namespace annulus::proxy
