#include "services/redis/notifications/events.h"

#include <algorithm>
#include <array>

#include "services/redis/body.h"

namespace annulus::statemachine::kv::redis {
namespace {

struct EventLetter {
  char letter;
  EventMask events;
};

constexpr EventMask kClassesInHead = 0xff;
constexpr EventMask kChannels = kKeyspaceChannels | kKeyeventChannels;
/// The flags from kKeyspaceChannels to kNewKeyEvents are the BodyFlags in kEventFlags.
constexpr unsigned kHeadFlagShift = 5;
static_assert((kChannels | kNewKeyEvents) >> kHeadFlagShift == kEventFlags &&
              kChannels >> kHeadFlagShift == kNotifies);

/// Redis writes them in this order.
constexpr auto kEventLetters = std::to_array<EventLetter>({
    {'A', kClassesInHead | kEvictedEvents | kModuleEvents},
    {'g', kGenericEvents},
    {'$', kStringEvents},
    {'l', kListEvents},
    {'s', kSetEvents},
    {'h', kHashEvents},
    {'z', kSortedSetEvents},
    {'x', kExpiredEvents},
    {'e', kEvictedEvents},
    {'t', kStreamEvents},
    {'d', kModuleEvents},
    {'n', kNewKeyEvents},
    {'K', kKeyspaceChannels},
    {'E', kKeyeventChannels},
});

}  // namespace

std::optional<EventMask> parse_events(std::string_view letters) {
  EventMask events = 0;
  for (const char letter : letters) {
    const auto* const known = std::ranges::find(kEventLetters, letter, &EventLetter::letter);
    if (known == kEventLetters.end()) return std::nullopt;
    events |= known->events;
  }
  return events;
}

std::string describe_events(EventMask events) {
  std::string letters;
  for (const EventLetter& each : kEventLetters) {
    if ((events & each.events) != each.events) continue;
    letters += each.letter;
    events &= ~each.events;
  }
  return letters;
}

EventMask effective_events(EventMask events) {
  const EventMask classes = events & (kClassesInHead | kNewKeyEvents | kEvictedEvents);
  return classes != 0 && (events & kChannels) != 0 ? classes | (events & kChannels) : 0;
}

void set_events(BodyHead& head, EventMask events) {
  head.event_classes = events & kClassesInHead;
  head.flags =
      (head.flags & ~(kEventFlags | kHasOutputs)) | (events >> kHeadFlagShift & kEventFlags);
  if ((events & kAsOutputs) != 0) head.flags |= kHasOutputs;
}

EventMask events_of(const BodyHead& head) {
  return head.event_classes | (head.flags & kEventFlags) << kHeadFlagShift |
         ((head.flags & kHasOutputs) != 0 ? kAsOutputs : 0);
}

}  // namespace annulus::statemachine::kv::redis
