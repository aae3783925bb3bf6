#include "services/redis/notifications/events.h"

#include <algorithm>
#include <array>
#include <cstring>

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

bool has_exactly(const BodyHead& head, EventMask events) {
  return (head.flags & kNotifies) != 0 ? events_of(head) == events : events == 0;
}

/// The proxies' own commands, such as those for the hub, are left as they are.
void correct_redis_head(Bytes body, EventMask events, BodyHead& head) {
  if (has_exactly(head, events)) return;
  const bool has_events = (head.flags & kNotifies) != 0;
  const ParsedBody parsed(body);
  if (!parsed.valid() || (parsed.command().has(kInternal) && parsed.command().keys.first == 0))
    return;
  if (has_events || carries_events(parsed.command(), events)) set_events(head, events);
}

void correct_native_head(const KvHead& head, EventMask events, std::span<std::byte> start) {
  const auto op = static_cast<KvOp>(head.op);
  const bool evicts = op == KvOp::kEvict && (head.value_bytes != 0 || (head.wide & 1U) != 0);
  const bool changes_keys =
      (has_key(op) || has_items(op)) && !read_only(op) && op != KvOp::kWatchKeys;
  start[offsetof(KvHead, wide)] &= ~std::byte{kEventBits};
  if (changes_keys || evicts) set_native_events(start, events);
  if (op == KvOp::kTime && (events & kEventsOfTicks) != 0) set_tick_events(start, events);
}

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

std::array<std::byte, 4> start_with_events(Bytes body, EventMask events) {
  std::array<std::byte, 4> start{};
  static_assert(offsetof(KvHead, wide) < sizeof start &&
                offsetof(BodyHead, event_classes) < sizeof start);
  std::memcpy(start.data(), body.data(), sizeof start);
  if (events != 0) events |= kAsOutputs;
  if (is_redis_body(body) && body.size() >= sizeof(BodyHead)) {
    BodyHead head = *reinterpret_cast<const BodyHead*>(body.data());
    correct_redis_head(body, events, head);
    std::memcpy(start.data(), &head, sizeof start);
  } else if (!is_redis_body(body) && body.size() >= sizeof(KvHead)) {
    correct_native_head(*reinterpret_cast<const KvHead*>(body.data()), events, start);
  }
  return start;
}

std::optional<std::array<std::byte, 4>> bits_deciding_events(Bytes body, EventMask events) {
  constexpr std::byte kAll{0xff};
  std::array<std::byte, 4> bits{kAll};
  if (events != 0) events |= kAsOutputs;
  if (is_redis_body(body)) {
    if (body.size() < sizeof(BodyHead)) return std::nullopt;
    if (!has_exactly(*reinterpret_cast<const BodyHead*>(body.data()), events)) return std::nullopt;
    bits[offsetof(BodyHead, flags)] = bits[offsetof(BodyHead, event_classes)] = kAll;
  } else {
    if (body.size() < sizeof(KvHead)) return std::nullopt;
    if (static_cast<KvOp>(body[offsetof(KvHead, op)]) == KvOp::kEvict) return std::nullopt;
    bits[offsetof(KvHead, wide)] = std::byte{kEventBits};
  }
  return bits;
}

EventMask events_of(const BodyHead& head) {
  return head.event_classes | (head.flags & kEventFlags) << kHeadFlagShift |
         ((head.flags & kHasOutputs) != 0 ? kAsOutputs : 0);
}

}  // namespace annulus::statemachine::kv::redis
