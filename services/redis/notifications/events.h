// The setting notify-keyspace-events. A proxy puts it into the head of each write while it is on,
// so a replica needs no state to know whether a command publishes events.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

struct BodyHead;

using EventMask = std::uint16_t;

/// These numbers are sent.
enum EventFlag : EventMask {
  kGenericEvents = 1U << 0U,
  kStringEvents = 1U << 1U,
  kListEvents = 1U << 2U,
  kSetEvents = 1U << 3U,
  kHashEvents = 1U << 4U,
  kSortedSetEvents = 1U << 5U,
  kExpiredEvents = 1U << 6U,
  kStreamEvents = 1U << 7U,
  kKeyspaceChannels = 1U << 8U,  // __keyspace@0__:key, with the event as the message
  kKeyeventChannels = 1U << 9U,  // __keyevent@0__:event, with the key as the message
  kNewKeyEvents = 1U << 10U,
  // There is no eviction and there are no modules, so these two never occur.
  kEvictedEvents = 1U << 11U,
  kModuleEvents = 1U << 12U,
};

/// Says how an event depends on whether its key exists after the command. A key that the command
/// has created gets "new" before the event, and one that it has removed gets "del" after it.
enum class EventStyle : std::uint8_t {
  kChange,
  kResult,     // An empty result removes the key, and then "del" is the only event.
  kDeparture,  // The key has got another name, which is no "del".
  kArrival,    // It is a result that replaces the key, which is "new" even if it existed before.
};

/// The command removes some expired keys, publishes their events, and answers 1 if there may be
/// more. While these events are on, proxies send it in place of the sweep that a tick does.
constexpr std::string_view kExpireKeysCommand = "expire-keys";

/// Reads Redis's letters, such as "KEA". Returns nothing if one is not supported.
std::optional<EventMask> parse_events(std::string_view letters);
std::string describe_events(EventMask events);
/// Returns 0 if the setting publishes nothing, because it names no channel or no class of events.
EventMask effective_events(EventMask events);

/// Returns whether a command is to be sent with the setting.
inline bool raises_events(const CommandInfo& command) {
  return command.has(kWrites) && command.group != "pubsub" &&
         (command.keys.first != 0 || command.find_keys != nullptr);
}
/// `events` are effective ones.
void set_events(BodyHead& head, EventMask events);
EventMask events_of(const BodyHead& head);

}  // namespace annulus::statemachine::kv::redis
