// Client-side caching for the connections of one thread (docs/internals/caching.md). It executes
// CLIENT TRACKING, notes what the commands of tracking clients read, and puts their replies in
// order with the invalidations. The Dispatcher and the ProxyThread call it.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <unordered_map>
#include <vector>

#include "proxy/cluster/background_job.h"
#include "proxy/features/tracking/invalidator.h"

namespace annulus::proxy {

class Tracking final : public BackgroundJob {
 public:
  static constexpr TurnPhase kPhase = TurnPhase::kAfterAnswers;

  class Sink {
   public:
    /// Writes the reply to a connection's command.
    virtual void complete(const statemachine::Completion& completion, Nanos now) = 0;

   protected:
    ~Sink() = default;
  };

  Tracking(ThreadState& state, PerThread<Tracking>& all, ChangeFeed& feed,
           ConnectionTable& connections, ReplyQueue& replies, InvalidationSender& sender,
           Sink& sink);

  // These two return false if the connection must wait, and are then called again.
  /// Executes CLIENT TRACKING.
  bool configure(Connection& connection, redis::Arguments arguments, Nanos now);
  /// Call it before each command of a tracking client.
  bool admit(Connection& connection, const CommandInfo& command, Nanos now);
  /// Call it after that command. If `is_sent`, it has the connection's last slot.
  void on_executed(Connection& connection, const CommandInfo& command, redis::Arguments arguments,
                   bool is_sent);
  /// Call it when a blocking command of a tracking client has got its reply.
  void on_unblocked(Connection& connection);
  /// Returns true if the answer is for a tracking client. The sink then gets it now or later.
  bool take(const statemachine::Completion& completion, Nanos now) {
    return !commands_.empty() && take_if_tracked(completion, now);
  }

  /// The connection must have no pending commands.
  void turn_off(Connection& connection);
  /// Call it when a connection is closed, before the ReplyQueue forgets it.
  void forget(Connection& connection);

  void poll(Nanos now) override {
    if (feed_.state() != ChangeFeed::State::kOff) follow_feed(now);
    if (sender_.has_targets()) sender_.deliver_mail();
  }
  const Invalidator& invalidator() const { return invalidator_; }

 private:
  /// A command of a tracking client whose reply is not written yet.
  struct Command {
    statemachine::kv::ReadKeys keys;
    bool is_script = false;
    // These two are as of the time when it was sent.
    std::uint64_t rounds_before = 0;
    std::uint64_t reported_through = 0;
    std::optional<statemachine::Completion> answer{};
    std::vector<std::byte> reply{};   // The answer refers to it once that has to wait.
    std::uint64_t awaited_round = 0;  // It reports the changes of a write at the latest.
  };

  bool await_start(Connection& connection, Nanos now);
  bool await_round(Connection& connection);
  bool take_if_tracked(const statemachine::Completion& completion, Nanos now);
  void write_replies(Connection& connection, Nanos now);
  void follow_feed(Nanos now);
  bool is_live() const { return feed_.state() == ChangeFeed::State::kLive; }

  ThreadState& state_;
  ChangeFeed& feed_;
  ConnectionTable& connections_;
  ReplyQueue& replies_;
  Sink& sink_;
  InvalidationSender& sender_;
  Invalidator invalidator_{state_, feed_, sender_};
  std::unordered_map<std::uint64_t, Command> commands_;  // by slot
  std::map<Connection*, Command> blocked_;               // A blocking command has no slot.
  std::set<Connection*> writers_;                        // Their next reply waits for a round.
  std::map<Connection*, std::uint64_t> parked_;          // with the round that each waits for
  std::set<Connection*> caught_up_;                      // Their next command has had its round.
  std::size_t waiting_bytes_ = 0;                        // in all Command::reply
  Nanos needed_at_ = 0;                                  // when the feed was last needed
};

struct TrackingTotals {
  std::uint64_t clients = 0;
  std::uint64_t keys = 0;
  std::uint64_t items = 0;
  std::uint64_t prefixes = 0;
};
/// It needs a ThreadPause.
TrackingTotals tracking_totals(const PerThread<Tracking>& all);

}  // namespace annulus::proxy
