// Follows the events of one entity of an EntityService. It delivers each decided event once and in
// order, also across failovers, restarts and splits. The cluster stores nothing about a subscriber:
// to continue in another process, keep the cursor of the last event that you have handled.
#pragma once

#include <chrono>
#include <cstdint>
#include <deque>
#include <string>
#include <string_view>

#include "statemachine/blocking_client.h"

namespace annulus::statemachine {

/// One thread at a time uses a subscriber and its client. It may call the client in between.
class EventSubscriber {
 public:
  // These are the cursors for a subscriber that has none of its own yet.
  static constexpr std::string_view kAllEvents = "0";  // It gets kTooLate if any was dropped.
  static constexpr std::string_view kKeptEvents = "-";
  static constexpr std::string_view kNewEvents = "$";  // as of the first call of next()

  struct Event {
    std::uint64_t number = 0;  // It counts from 1 within the entity.
    std::string bytes;
  };
  enum class Outcome : std::uint8_t {
    kEvent,
    // After kTimeout or kUnavailable, retry next().
    kTimeout,      // The entity has no further event yet.
    kUnavailable,  // The cluster has not answered within the client's deadline.
    // After kTooLate or kRestored, reload the entity's state, and make a new subscriber.
    kTooLate,   // The entity's log has dropped the event that follows the cursor.
    kRestored,  // A restore has undone events before the cursor, or it is of another entity.
    kInvalid,   // The cursor or the name is malformed, or the service has no entities.
    /// Another EventFollower has taken the consumer over, or it was removed. A subscriber has no
    /// consumer, and never gets this.
    kTakenOver,
  };

  /// `client` outlives it. `service` is an id from RemoteCluster::service().
  EventSubscriber(BlockingClient& client, std::uint8_t service, std::string entity,
                  std::string_view cursor = kAllEvents);
  EventSubscriber(const EventSubscriber&) = delete;
  EventSubscriber& operator=(const EventSubscriber&) = delete;
  ~EventSubscriber();

  /// Waits up to `timeout` for the next event, and longer only while the cluster does not answer.
  [[nodiscard]] Outcome next(Event& event,
                             std::chrono::milliseconds timeout = std::chrono::seconds(1));
  /// The place behind the last event that next() has given. SERVICE.EVENTS takes the same text.
  const std::string& cursor() const { return cursor_; }
  /// Explains the last outcome, unless that was kEvent or kTimeout.
  const std::string& error() const { return error_; }

 private:
  struct Fetched {
    Event event;
    std::string cursor;
  };

  Outcome fetch();
  Outcome fail(Outcome outcome, std::string_view why);

  BlockingClient& client_;
  const std::uint8_t service_;
  const std::string entity_;
  std::string cursor_;
  std::string error_;
  std::deque<Fetched> fetched_;
};

}  // namespace annulus::statemachine
