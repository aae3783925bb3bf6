#include "services/entity/event_follower.h"

#include <algorithm>
#include <map>
#include <optional>
#include <set>
#include <utility>
#include <vector>

#include "services/entity/cursor_text.h"
#include "services/entity/event_reply.h"
#include "statemachine/entity_service.h"

namespace annulus::statemachine {
namespace {

/// The wait of a feed after a failure, and the least time between two steps of the reads without a
/// hint.
constexpr Nanos kFollowerPause = 10 * kMillisecond;

}  // namespace

/// Reads and acknowledges have a session each, because in one session they would wait for each
/// other. An entity has at most one of either under way.
///
/// A takeover names the holder that it replaces, which the refusal of a first request reveals. So a
/// late request of a dead follower cannot shut its successor out.
class EventFollower::Impl final : public ClientTask {
 public:
  using Outcome = EventSubscriber::Outcome;

  struct Feed {
    std::string entity;
    std::uint64_t topic = 0;
    entity::EventCursor next = {};
    entity::EventCursor acknowledged = {};
    entity::RequestKind write_kind = entity::RequestKind::kAcknowledge;
    std::optional<std::uint64_t> replaced_holder = {};
    bool may_replace_any = true;  // Otherwise it gives up if the holder is another than expected.
    bool is_holder = false;
    bool writes_as_holder = false;  // It describes the latest write.
    bool has_failed = false;
    bool is_followed = true;
    bool awaits_consumer = false;  // It is not read before the entity knows the consumer.
    bool wants_read = true;
    bool wants_write = false;
    bool is_reading = false;
    bool is_writing = false;
    bool is_due = false;  // It is in due_ or paused_.
    bool must_pause = false;
    bool is_group_down = false;

    bool has_write() const { return wants_write || is_writing; }
  };

  Impl(Client& client, EventSink& sink, std::uint8_t service, std::string consumer)
      : client_(client), sink_(sink), service_(service), consumer_(std::move(consumer)) {
    client_.attach(*this);
  }
  Impl(const Impl&) = delete;
  Impl& operator=(const Impl&) = delete;
  ~Impl() override {
    for (const auto& [topic, feed] : feeds_) client_.unlisten(topic);
    client_.detach(*this);
  }

  bool has_consumer() const { return !consumer_.empty(); }
  bool was_taken_over(std::string_view name) const { return taken_over_.contains(name); }
  /// Returns null unless the entity is followed.
  Feed* find(std::string_view name) {
    const auto [first, end] = feeds_.equal_range(entity::event_topic(service_, name));
    const auto found = std::find_if(first, end, [name](const auto& each) {
      return each.second.is_followed && each.second.entity == name;
    });
    return found == end ? nullptr : &found->second;
  }
  Status add(std::string_view name, entity::EventCursor from) {
    if (has_consumer() && !entity::is_consumer_name(consumer_)) {
      return Error{"the name of a consumer must have up to 64 letters, digits and '_-.:'"};
    }
    if (name.size() > EntityService::kNameBytesMax) {
      return Error{"the name of an entity has at most 255 bytes"};
    }
    taken_over_.erase(std::string(name));
    const std::uint64_t topic = entity::event_topic(service_, name);
    Feed& feed = feeds_.emplace(topic, Feed{std::string(name), topic, from, from})->second;
    feed.awaits_consumer = feed.wants_write = has_consumer();
    client_.listen(topic);
    mark_due(feed);
    return {};
  }
  void mark_due(Feed& feed) {
    if (!std::exchange(feed.is_due, true)) due_.push_back(&feed);
  }
  bool is_settled() const {
    return std::ranges::none_of(feeds_, [](const auto& each) { return each.second.has_write(); });
  }
  /// Visits the feeds of the same entity, from the oldest on.
  template <typename Visitor>
  void for_each_feed_of(const Feed& feed, const Visitor& visit) {
    for (auto [place, end] = feeds_.equal_range(feed.topic); place != end; ++place) {
      if (place->second.entity == feed.entity) visit(place->second);
    }
  }

  Nanos poll(Nanos now, Rules rules) override;
  void on_completions(std::span<const Completion> completions, Nanos now) override;
  void on_hints(std::span<const std::uint64_t> topics, Nanos now) override;

 private:
  void read_again(Feed& feed) {
    feed.wants_read = true;
    mark_due(feed);
  }
  void sweep(Nanos now);
  bool serve(Feed& feed, Rules rules, Nanos now);
  bool has_turn_to_write(const Feed& feed);
  void erase(Feed& feed);
  bool is_ready(std::optional<SessionHandle>& session, const Feed& feed, Nanos now);
  bool submit(SessionHandle session, Feed& feed, bool is_write, Nanos now);
  void write_request(const Feed& feed, bool is_write);
  void on_answer(Feed& feed, bool is_write, const Completion& answer);
  void fail(Feed& feed, Outcome outcome, std::string_view why);

  Client& client_;
  EventSink& sink_;
  const std::uint8_t service_;
  const std::string consumer_;
  std::uint64_t holder_ = 0;  // It is the id of the first session for writes, which is unique.
  std::set<std::string, std::less<>> taken_over_;
  /// They are by topic. One that is no longer followed stays until it has nothing under way.
  std::multimap<std::uint64_t, Feed> feeds_;
  std::vector<Feed*> due_;
  std::vector<Feed*> paused_;
  Nanos pause_ends_at_ = kNever;
  std::optional<SessionHandle> reads_;
  std::optional<SessionHandle> writes_;
  Nanos resume_at_ = 0;  // No feed is served for a while if a session cannot be opened.
  Nanos sweep_at_ = 0;
  std::uint64_t swept_topic_ = 0;
  // These keep their memory from one command to the next.
  std::string request_;
  entity::EventPage page_;
  std::string cursor_;
};

Nanos EventFollower::Impl::poll(Nanos now, Rules rules) {
  if (feeds_.empty()) return kNever;
  if (now >= sweep_at_) sweep(now);
  if (now >= pause_ends_at_) {
    due_.insert(due_.end(), paused_.begin(), paused_.end());
    paused_.clear();
    pause_ends_at_ = kNever;
  }
  std::ptrdiff_t served = 0;
  // What the sink adds to the list waits for the next turn.
  for (const std::ptrdiff_t end = std::ssize(due_); served < end && now >= resume_at_; ++served) {
    Feed& feed = *due_[served];
    if (!feed.must_pause && !serve(feed, rules, now)) break;
    if (std::exchange(feed.must_pause, false)) {
      paused_.push_back(&feed);
      pause_ends_at_ = std::min(pause_ends_at_, now + kFollowerPause);
      continue;
    }
    feed.is_due = false;
    if (!feed.is_followed && !feed.has_write()) {
      // A later feed of the entity may have waited for the writes of this one.
      for_each_feed_of(feed, [this](Feed& other) {
        if (other.wants_write) mark_due(other);
      });
      if (!feed.is_reading) erase(feed);
    }
  }
  due_.erase(due_.begin(), due_.begin() + served);
  const Nanos retry_at = due_.empty() ? kNever : std::max(resume_at_, now + kMillisecond);
  return std::min({sweep_at_, pause_ends_at_, retry_at});
}

void EventFollower::Impl::erase(Feed& feed) {
  client_.unlisten(feed.topic);
  auto place = feeds_.lower_bound(feed.topic);
  while (&place->second != &feed) ++place;
  feeds_.erase(place);
}

/// The writes for an entity take effect in the order in which the user has asked for them.
bool EventFollower::Impl::has_turn_to_write(const Feed& feed) {
  const Feed* first = nullptr;
  for_each_feed_of(feed, [&first](const Feed& other) {
    if (first == nullptr && other.has_write()) first = &other;
  });
  return first == &feed;
}

/// Reads all entities in turn, a few at a time, so that those with a hint need not wait for them.
void EventFollower::Impl::sweep(Nanos now) {
  const Nanos interval = std::max(entity::kFetchWithoutHint / std::ssize(feeds_), kFollowerPause);
  sweep_at_ = now + interval;
  auto place = feeds_.upper_bound(swept_topic_);
  for (Nanos left = interval * std::ssize(feeds_); left > 0; left -= entity::kFetchWithoutHint) {
    if (place == feeds_.end()) place = feeds_.begin();
    swept_topic_ = place->first;
    read_again((place++)->second);
  }
}

/// Returns false if the feed has to wait for the client.
bool EventFollower::Impl::serve(Feed& feed, Rules rules, Nanos now) {
  if (has_consumer() && feed.is_followed && !feed.awaits_consumer && !feed.is_holder &&
      rules.fences_consumers()) {
    // It has registered below level 8. A follower that has come since then keeps the consumer.
    feed.awaits_consumer = feed.wants_write = true;
    feed.replaced_holder = 0;
    feed.may_replace_any = false;
  }
  if (feed.wants_write && !feed.is_writing && has_turn_to_write(feed)) {
    if (!is_ready(writes_, feed, now)) return false;
    if (holder_ == 0) holder_ = client_.session_id(*writes_);
    feed.writes_as_holder = feed.write_kind == entity::RequestKind::kRemoveConsumer
                                ? feed.is_holder
                                : rules.fences_consumers();
    if (!submit(*writes_, feed, true, now)) return false;
  }
  if (!feed.wants_read || feed.is_reading || !feed.is_followed || feed.awaits_consumer) return true;
  return is_ready(reads_, feed, now) && submit(*reads_, feed, false, now);
}

bool EventFollower::Impl::is_ready(std::optional<SessionHandle>& session, const Feed& feed,
                                   Nanos now) {
  const SessionState state = session ? client_.session_state(*session) : SessionState::kClosed;
  if (state == SessionState::kReady) return true;
  if (state == SessionState::kOpening) return false;
  if (session) client_.close_session(*std::exchange(session, std::nullopt), now);
  const Result<SessionHandle> opened = state == SessionState::kRefused
                                           ? Error{"the cluster's session table is full"}
                                           : client_.open_session_for(*this);
  if (opened) {
    session = *opened;
  } else {
    resume_at_ = now + kSecond;
    sink_.on_error(feed.entity, Outcome::kUnavailable, opened.error().message);
  }
  return false;
}

void EventFollower::Impl::write_request(const Feed& feed, bool is_write) {
  using enum entity::RequestKind;
  if (!is_write && !feed.is_holder) {
    return entity::write_request(request_, kReadEvents, feed.next, entity::kEventsPerFetch, "",
                                 feed.entity);
  }
  entity::RequestKind kind = is_write ? feed.write_kind : kReadAsHolder;
  if (is_write && feed.writes_as_holder) {
    kind = kind == kAcknowledge ? kAcknowledgeAsHolder : kRemoveAsHolder;
  }
  entity::write_request(request_, kind, is_write ? feed.acknowledged : feed.next,
                        static_cast<std::uint32_t>(consumer_.size()), consumer_, feed.entity,
                        {holder_, feed.replaced_holder.value_or(holder_)});
}

/// The tag is the address of the feed, whose lowest bit marks a write. A feed whose group is down
/// pauses instead, because its command would hold up those of other groups.
bool EventFollower::Impl::submit(SessionHandle session, Feed& feed, bool is_write, Nanos now) {
  write_request(feed, is_write);
  const auto request = std::as_bytes(std::span(request_));
  const std::uint64_t tag = reinterpret_cast<std::uintptr_t>(&feed) | (is_write ? 1U : 0U);
  const std::uint32_t place = client_.place_of(service_, request);
  const bool was_down = std::exchange(feed.is_group_down, client_.is_down(place));
  if (feed.is_group_down) {
    feed.must_pause = true;
    if (!was_down) sink_.on_error(feed.entity, Outcome::kUnavailable, "the entity's group is down");
    return true;
  }
  std::span<std::byte> body;
  if (client_.submit_at(place, session, service_, is_write ? 0 : kReadOnly,
                        static_cast<std::uint32_t>(request.size()), tag, now,
                        body) != SubmitOutcome::kAccepted) {
    return false;
  }
  std::ranges::copy(request, body.begin());
  (is_write ? feed.wants_write : feed.wants_read) = false;
  (is_write ? feed.is_writing : feed.is_reading) = true;
  return true;
}

void EventFollower::Impl::on_completions(std::span<const Completion> completions, Nanos /*now*/) {
  for (const Completion& each : completions) {
    // NOLINTNEXTLINE(performance-no-int-to-ptr): submit() has made the tag from a pointer.
    Feed& feed = *reinterpret_cast<Feed*>(each.tag & ~std::uint64_t{1});
    const bool is_write = (each.tag & 1U) != 0;
    (is_write ? feed.is_writing : feed.is_reading) = false;
    mark_due(feed);
    if (is_write || feed.is_followed) on_answer(feed, is_write, each);
  }
}

void EventFollower::Impl::on_answer(Feed& feed, bool is_write, const Completion& answer) {
  const std::string_view reply(reinterpret_cast<const char*>(answer.reply.data()),
                               answer.reply.size());
  const auto [outcome, error] = entity::judge_event_reply(answer.status, reply, page_);
  if (outcome == Outcome::kUnavailable) {
    (is_write ? feed.wants_write : feed.wants_read) = true;
    feed.must_pause = true;
    // The takeover may have succeeded, and any further holder is then a successor.
    if (is_write && feed.replaced_holder) feed.may_replace_any = false;
    return sink_.on_error(feed.entity, outcome, error);
  }
  if (outcome == Outcome::kTakenOver && is_write && !feed.is_holder && feed.may_replace_any) {
    feed.replaced_holder = reinterpret_cast<const u64le*>(reply.data())->get();
    feed.wants_write = true;
    return;
  }
  if (outcome != Outcome::kEvent) return fail(feed, outcome, error);
  if (is_write) {
    feed.is_holder = feed.writes_as_holder;
    feed.replaced_holder.reset();
    const bool has_own_place = feed.next != entity::kOldestEvent && feed.next != entity::kNewEvents;
    if (std::exchange(feed.awaits_consumer, false) && !has_own_place) feed.next = page_.next;
    return;
  }
  feed.next = page_.next;
  feed.wants_read |= page_.has_more;
  for (const auto& [after, bytes] : page_.events) {
    if (!feed.is_followed) break;
    cursor_ = entity::cursor_text(after, std::move(cursor_));
    sink_.on_event({feed.entity, after.next - 1, bytes, cursor_});
  }
}

/// A removal of the consumer that has been asked for meanwhile is still sent, unless the consumer
/// is another follower's. The read and the write may both fail, but the sink hears of it once.
void EventFollower::Impl::fail(Feed& feed, Outcome outcome, std::string_view why) {
  feed.is_followed = false;
  feed.wants_write &= feed.write_kind == entity::RequestKind::kRemoveConsumer &&
                      outcome != Outcome::kInvalid && outcome != Outcome::kTakenOver;
  if (std::exchange(feed.has_failed, true)) return;
  if (outcome == Outcome::kTakenOver) taken_over_.insert(feed.entity);
  sink_.on_error(feed.entity, outcome, why);
}

void EventFollower::Impl::on_hints(std::span<const std::uint64_t> topics, Nanos /*now*/) {
  for (const std::uint64_t topic : topics) {
    auto [place, end] = topic == consensus::kEveryTopic ? std::pair(feeds_.begin(), feeds_.end())
                                                        : feeds_.equal_range(topic);
    for (; place != end; ++place) read_again(place->second);
  }
}

EventFollower::EventFollower(Client& client, EventSink& sink, std::uint8_t service,
                             std::string consumer)
    : impl_(std::make_unique<Impl>(client, sink, service, std::move(consumer))) {}

EventFollower::~EventFollower() = default;

Status EventFollower::follow(std::string_view entity, std::string_view cursor) {
  const std::optional<entity::EventCursor> from = entity::parse_cursor(cursor);
  if (!from) return Error{std::string(entity::kInvalidCursor)};
  if (impl_->find(entity) != nullptr) return Error{"the entity is followed already"};
  return impl_->add(entity, *from);
}

void EventFollower::unfollow(std::string_view entity) {
  if (Impl::Feed* const feed = impl_->find(entity)) {
    feed->is_followed = false;
    impl_->mark_due(*feed);
  }
}

Status EventFollower::acknowledge(std::string_view entity, std::string_view cursor) {
  const std::optional<entity::EventCursor> place = entity::parse_cursor(cursor);
  if (!place || *place == entity::kNewEvents || *place == entity::kOldestEvent) {
    return Error{"only the cursor of an event can be acknowledged"};
  }
  Impl::Feed* const feed = impl_->find(entity);
  if (feed == nullptr || !impl_->has_consumer()) {
    return Error{"only a follower with a consumer can acknowledge, and only what it follows"};
  }
  if (feed->acknowledged != entity::kNewEvents && place->next <= feed->acknowledged.next) return {};
  feed->acknowledged = *place;
  feed->wants_write = true;
  impl_->mark_due(*feed);
  return {};
}

Status EventFollower::remove_consumer(std::string_view entity) {
  if (!impl_->has_consumer()) return Error{"this follower has no consumer"};
  if (impl_->find(entity) == nullptr) {
    if (impl_->was_taken_over(entity)) return Error{"another follower has taken the consumer over"};
    if (Status added = impl_->add(entity, {}); !added) return added;
  }
  Impl::Feed& feed = *impl_->find(entity);
  // The removal must not wait for an older registration, which a full service keeps refusing.
  impl_->for_each_feed_of(feed, [](Impl::Feed& each) {
    each.write_kind = entity::RequestKind::kRemoveConsumer;
    each.acknowledged = entity::kOldestEvent;
  });
  feed.wants_write = true;
  unfollow(entity);
  return {};
}

bool EventFollower::is_settled() const { return impl_->is_settled(); }

}  // namespace annulus::statemachine
