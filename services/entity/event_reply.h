// What the answer to a request for events means to a client. EventSubscriber and EventFollower both
// judge their answers here.
#pragma once

#include <string_view>
#include <utility>

#include "services/entity/entity_protocol.h"
#include "services/entity/event_subscriber.h"

namespace annulus::statemachine::entity {

/// Hints can get lost, so an entity is also read after this time without one.
constexpr Nanos kFetchWithoutHint = kSecond;

struct EventReply {
  EventSubscriber::Outcome outcome{};  // With kEvent the page is valid, though it may be empty.
  std::string_view error;              // It may lie in the reply.
};

/// Fills `page`, and keeps its memory.
inline EventReply judge_event_reply(CommandStatus status, std::string_view reply, EventPage& page) {
  using enum EventSubscriber::Outcome;
  switch (status) {
    case CommandStatus::kOk:
      if (auto decoded = decode_events(reply, std::exchange(page, {}))) {
        page = *std::move(decoded);
        return {kEvent, {}};
      }
      break;
    case CommandStatus::kNotFound:
      return {kTooLate, reply};
    case CommandStatus::kRefused:
      return {kRestored, reply};
    case CommandStatus::kTooLarge:
      return {kInvalid, reply};
    case CommandStatus::kWrongType:
      if (reply.size() != sizeof(u64le)) break;
      return {kTakenOver, "another follower has taken the consumer over, or it was removed"};
    case CommandStatus::kNoSpace:
      return {kUnavailable, reply};
    case CommandStatus::kOtherPartition:
      return {kUnavailable,
              "the entity is in another group; a client of a cluster that was split must pass the "
              "service to offer_services() before it opens the cluster"};
    case CommandStatus::kOutcomeUnknown:
    case CommandStatus::kNoSuchSession:
    case CommandStatus::kStaleSequence:
    case CommandStatus::kReplyDropped:
    case CommandStatus::kTryAgain:
    case CommandStatus::kNotSent:
      return {kUnavailable, "the cluster has not answered in time"};
    default:
      break;
  }
  return {kInvalid, "this is no entity service"};
}

}  // namespace annulus::statemachine::entity
