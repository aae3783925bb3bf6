// Follows the events of many entities of an EntityService on a Client, beside that client's other
// commands. It never blocks, and does all its work within Client::poll(). It delivers each decided
// event once, and those of one entity in order. See docs/embedding/gateways.md.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "services/entity/event_subscriber.h"
#include "statemachine/client.h"

namespace annulus::statemachine {

/// It is called from within Client::poll(). It may submit, and call the follower's methods.
class EventSink {
 public:
  /// The texts are valid during the call only.
  struct Event {
    std::string_view entity;
    std::uint64_t number = 0;  // It counts from 1 within the entity.
    std::string_view bytes;
    std::string_view cursor;  // the place behind the event
  };

  virtual ~EventSink() = default;
  virtual void on_event(const Event& event) = 0;
  /// After kUnavailable the follower tries again. After any other outcome it no longer follows the
  /// entity.
  virtual void on_error(std::string_view entity, EventSubscriber::Outcome outcome,
                        std::string_view why) = 0;
};

/// The client's thread uses it. It takes one of the client's sessions, and two with a consumer.
/// Make and destroy it outside Client::poll().
class EventFollower {
 public:
  /// `client` and `sink` outlive it. With a `consumer`, each entity that is followed keeps its
  /// events until they are acknowledged under that name, also while no follower runs. The name has
  /// up to 64 letters, digits and characters of "_-.:".
  EventFollower(Client& client, EventSink& sink, std::uint8_t service, std::string consumer = {});
  EventFollower(const EventFollower&) = delete;
  EventFollower& operator=(const EventFollower&) = delete;
  ~EventFollower();

  /// Begins behind the event of `cursor`, and acknowledges that. With kKeptEvents or kNewEvents, a
  /// consumer that the entity knows continues behind its last acknowledgement. From feature level
  /// 8 on, it takes the entity's consumer over. The earlier follower then gets kTakenOver instead
  /// of later events, and can neither acknowledge events nor remove the consumer.
  Status follow(std::string_view entity, std::string_view cursor = EventSubscriber::kKeptEvents);
  /// The sink gets no further event of the entity, which goes on keeping them for the consumer.
  void unfollow(std::string_view entity);
  /// The consumer no longer needs the events of a followed entity up to that of `cursor`. It is
  /// cheap to call for each event, because an entity has only one acknowledgement under way.
  Status acknowledge(std::string_view entity, std::string_view cursor);
  /// Unfollows the entity if it is followed, and lets it forget the consumer. It fails if this
  /// follower has had kTakenOver for the entity, and has not followed it since.
  Status remove_consumer(std::string_view entity);
  /// Whether the cluster has stored all that the other methods have asked of it for the consumer.
  /// It takes linear time.
  bool is_settled() const;

 private:
  class Impl;
  const std::unique_ptr<Impl> impl_;
};

}  // namespace annulus::statemachine
