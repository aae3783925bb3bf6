#include "services/entity/event_subscriber.h"

#include <algorithm>
#include <utility>

#include "services/entity/cursor_text.h"
#include "services/entity/event_reply.h"

namespace annulus::statemachine {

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
    const Nanos left_ms = (timeout - waited).count();
    client_.wait_for_hint(std::min(left_ms, entity::kFetchWithoutHint / kMillisecond) *
                          kMillisecond);
  }
  event = std::move(fetched_.front().event);
  cursor_ = std::move(fetched_.front().cursor);
  fetched_.pop_front();
  return Outcome::kEvent;
}

EventSubscriber::Outcome EventSubscriber::fetch() {
  const auto from = entity::parse_cursor(cursor_);
  if (!from) return fail(Outcome::kInvalid, entity::kInvalidCursor);
  const std::string request = entity::read_events_request(entity_, *from, entity::kEventsPerFetch);
  const auto reply = client_.call(service_, kReadOnly, std::as_bytes(std::span(request)));
  if (!reply) return fail(Outcome::kUnavailable, reply.error().message);
  entity::EventPage page;
  const auto [outcome, error] = entity::judge_event_reply(reply->status, reply->text(), page);
  if (outcome != Outcome::kEvent) return fail(outcome, error);
  for (const auto& [after, bytes] : page.events) {
    fetched_.push_back({{after.next - 1, std::string(bytes)}, entity::cursor_text(after)});
  }
  if (!fetched_.empty()) return Outcome::kEvent;
  cursor_ = entity::cursor_text(page.next);
  return Outcome::kTimeout;
}

EventSubscriber::Outcome EventSubscriber::fail(Outcome outcome, std::string_view why) {
  error_ = why;
  return outcome;
}

}  // namespace annulus::statemachine
