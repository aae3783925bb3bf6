#include "services/entity/event_subscriber.h"

#include <algorithm>
#include <utility>

#include "services/entity/cursor_text.h"

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kEventsPerFetch = 1'000;
/// Hints can get lost.
constexpr std::chrono::milliseconds kFetchWithoutHint{1'000};

}  // namespace

EventSubscriber::EventSubscriber(BlockingClient& client, std::uint8_t service, std::string entity,
                                 std::string_view cursor)
    : client_(client), service_(service), entity_(std::move(entity)), cursor_(cursor) {
  client_.listen(entity::event_topic(service_, entity_));
}

EventSubscriber::~EventSubscriber() { client_.unlisten(entity::event_topic(service_, entity_)); }

EventSubscriber::Outcome EventSubscriber::next(Event& event, std::chrono::milliseconds timeout) {
  using Clock = std::chrono::steady_clock;
  for (const Clock::time_point begun = Clock::now(); fetched_.empty();) {
    const Outcome outcome = fetch();
    if (outcome == Outcome::kEvent) break;
    const auto waited = std::chrono::floor<std::chrono::milliseconds>(Clock::now() - begun);
    if (outcome != Outcome::kTimeout || waited >= timeout) return outcome;
    client_.wait_for_hint(std::min(timeout - waited, kFetchWithoutHint).count() * kMillisecond);
  }
  event = std::move(fetched_.front().event);
  cursor_ = std::move(fetched_.front().cursor);
  fetched_.pop_front();
  return Outcome::kEvent;
}

EventSubscriber::Outcome EventSubscriber::fetch() {
  const auto from = entity::parse_cursor(cursor_);
  if (!from) return fail(Outcome::kInvalid, entity::kInvalidCursor);
  const std::string request = entity::read_events_request(entity_, *from, kEventsPerFetch);
  const auto reply = client_.call(service_, kReadOnly, std::as_bytes(std::span(request)));
  if (!reply) return fail(Outcome::kUnavailable, reply.error().message);
  switch (reply->status) {
    case CommandStatus::kNotFound:
      return fail(Outcome::kTooLate, reply->text());
    case CommandStatus::kRefused:
      return fail(Outcome::kRestored, reply->text());
    case CommandStatus::kOtherPartition:
      return fail(Outcome::kUnavailable,
                  "the entity is in another group; a client of a cluster that was split must pass "
                  "the service to offer_services() before it opens the cluster");
    case CommandStatus::kOutcomeUnknown:
    case CommandStatus::kNoSuchSession:
    case CommandStatus::kStaleSequence:
    case CommandStatus::kNotSent:
      return fail(Outcome::kUnavailable, "the cluster has not answered in time");
    default:
      break;
  }
  const bool is_ok = reply->status == CommandStatus::kOk;
  const auto page = is_ok ? entity::decode_events(reply->text()) : std::nullopt;
  if (!page) {
    return fail(Outcome::kInvalid, "the entity's name is too long, or this is no entity service");
  }
  for (const auto& [after, bytes] : page->events) {
    fetched_.push_back({{after.next - 1, std::string(bytes)}, entity::cursor_text(after)});
  }
  if (!fetched_.empty()) return Outcome::kEvent;
  cursor_ = entity::cursor_text(page->next);
  return Outcome::kTimeout;
}

EventSubscriber::Outcome EventSubscriber::fail(Outcome outcome, std::string_view why) {
  error_ = why;
  return outcome;
}

}  // namespace annulus::statemachine
