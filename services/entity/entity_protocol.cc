#include "services/entity/entity_protocol.h"

#include <algorithm>
#include <utility>

#include "services/kv/kv_key_space.h"
#include "services/kv/kv_tag.h"

namespace annulus::statemachine::entity {
namespace {

constexpr std::uint32_t kStatusClasses = 8 * sizeof(TimerStatusPart::due);

std::string make_request(RequestKind kind, std::uint64_t number, std::uint32_t count = 0) {
  std::string body;
  write_request(body, kind, {number, 0}, count, "", "");
  return body;
}

/// Returns null if there are too few bytes.
template <typename Wire>
const Wire* take_wire(std::string_view& bytes) {
  if (bytes.size() < sizeof(Wire)) return nullptr;
  const auto* const wire = reinterpret_cast<const Wire*>(bytes.data());
  bytes.remove_prefix(sizeof(Wire));
  return wire;
}

}  // namespace

const RequestHead* parse_request(std::string_view body) {
  const RequestHead* const head = is_request(body) ? take_wire<RequestHead>(body) : nullptr;
  if (head == nullptr || head->kind == RequestKind::kReadEvents) return head;
  const std::uint64_t number = head->number;
  if (head->is_of_consumer()) {
    if (head->has_holders()) {
      const auto* const holders = take_wire<Holders>(body);
      if (holders == nullptr || holders->own == 0) return nullptr;
    }
    const bool is_whole =
        head->count <= body.size() && is_consumer_name(body.substr(0, head->count));
    const bool has_cursor = number != 0 || head->check != 0;
    return is_whole && (!head->removes_consumer() || !has_cursor) ? head : nullptr;
  }
  const bool is_valid =
      (head->kind == RequestKind::kTick && number != 0 && number < std::uint64_t{kv::kTimeMax}) ||
      (head->kind == RequestKind::kTimerStatus && number == 0) ||
      (head->kind == RequestKind::kRunTimers && number < kStatusClasses);
  const std::uint32_t count_max = head->kind == RequestKind::kRunTimers ? kExtraGrowthBytesMax : 0;
  return is_valid && body.empty() && head->check == 0 && head->count <= count_max ? head : nullptr;
}

std::string tick_request(std::uint64_t time_ms) {
  return make_request(RequestKind::kTick, time_ms);
}

std::string timer_status_request() { return make_request(RequestKind::kTimerStatus, 0); }

std::string run_timers_request(std::uint32_t key_class, std::uint32_t extra_growth) {
  return make_request(RequestKind::kRunTimers, key_class, extra_growth);
}

/// The growth rises in steps, because a large reservation makes the workers wait for each other.
std::optional<std::uint32_t> next_timer_growth(std::uint32_t extra_growth, std::string_view reply) {
  constexpr std::uint32_t kFirstStepBytes = 1U << 20U;
  if (reply == kMoreTimersDue) return 0;
  if (reply != kMoreGrowthNeeded) return std::nullopt;
  return extra_growth == 0 ? kFirstStepBytes : kExtraGrowthBytesMax;
}

std::string read_events_request(std::string_view entity, EventCursor from,
                                std::uint32_t count_max) {
  std::string body;
  write_request(body, RequestKind::kReadEvents, from, count_max, "", entity);
  return body;
}

bool is_consumer_name(std::string_view name) {
  constexpr std::string_view kAllowed =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-.:";
  return !name.empty() && name.size() <= kConsumerNameBytesMax &&
         name.find_first_not_of(kAllowed) == std::string_view::npos;
}

void write_request(std::string& body, RequestKind kind, EventCursor cursor, std::uint32_t count,
                   std::string_view consumer, std::string_view entity, const Holders& holders) {
  RequestHead head{{}, kind, cursor.next, cursor.check, count};
  std::ranges::copy(kRequestMark, head.mark.begin());
  body.assign(kv::as_text(kv::object_bytes(head)));
  if (head.has_holders()) body.append(kv::as_text(kv::object_bytes(holders)));
  body.append(consumer).append(entity);
}

void TimerStatusPart::add_timer(std::uint64_t time_ms) {
  if (time_ms != 0 && (earliest_ms == 0 || time_ms < earliest_ms)) earliest_ms = time_ms;
}

bool TimerStatusPart::add_parts(std::string_view reply) {
  while (const auto* const part = take_wire<TimerStatusPart>(reply)) {
    clock_ms = std::max(clock_ms.get(), part->clock_ms.get());
    add_timer(part->earliest_ms);
    for (std::size_t i = 0; i < due.size(); ++i) due[i] |= part->due[i];
  }
  return reply.empty();
}

std::optional<TimerStatus> decode_timer_status(std::string_view reply) {
  TimerStatusPart sum{};
  if (reply.empty() || !sum.add_parts(reply)) return std::nullopt;
  TimerStatus status{sum.clock_ms & ~TimerStatusPart::kProvisionalBit, sum.earliest_ms, {}};
  status.is_provisional = status.clock_ms != sum.clock_ms;
  for (std::uint32_t c = 0; c < kStatusClasses; ++c) {
    if ((sum.due[c / 8] & (1U << (c % 8))) != 0) status.due_classes.push_back(c);
  }
  return status;
}

std::optional<EventPage> decode_events(std::string_view reply, EventPage spare) {
  const auto* const head = take_wire<EventPageHead>(reply);
  if (head == nullptr) return std::nullopt;
  EventPage page{std::move(spare.events), {head->first, head->check}};
  page.events.clear();
  while (!reply.empty()) {
    const auto* const event = take_wire<EventHead>(reply);
    if (event == nullptr || event->bytes > reply.size()) return std::nullopt;
    page.next = {page.next.next + 1, event->check};
    page.events.push_back({page.next, reply.substr(0, event->bytes)});
    reply.remove_prefix(event->bytes);
  }
  page.has_more = page.next.next < head->end;
  return page;
}

std::uint64_t event_topic(std::uint8_t service, std::string_view entity) {
  return dataplane::hash_bytes(kv::as_bytes(entity), service);
}

std::uint64_t entity_hash(std::string_view entity) {
  return kv::hash_with_class_of_tag(kv::as_bytes(entity));
}

}  // namespace annulus::statemachine::entity
