// The bodies and replies of the commands that an EntityEngine executes. A call of the service is
// the author's own bytes. The engine's requests, for time, timers and events, begin with a mark.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/wire_int.h"

namespace annulus::statemachine::entity {

/// These bytes are not valid UTF-8, so no text command begins with them.
constexpr std::string_view kRequestMark{"\xff\x00\xc1\x8e\xb5\xf9\xfe", 7};
/// One timer request runs at most so many timers, and so does a write below level 7.
constexpr std::uint32_t kTimersPerCommand = 32;
/// A command or a timer request may ask for at most this much growth beyond its allowance.
constexpr std::uint32_t kExtraGrowthBytesMax = 16U << 20U;
constexpr std::uint32_t kEventsPerFetch = 1'000;

enum class RequestKind : std::uint8_t {
  kTick = 1,
  kTimerStatus = 2,
  kRunTimers = 3,
  kReadEvents = 4,
  kAcknowledge = 5,
  kRemoveConsumer = 6,
  // These three are refused unless their sender holds the consumer.
  kAcknowledgeAsHolder = 7,
  kRemoveAsHolder = 8,
  kReadAsHolder = 9,
};

/// A consumer is held by the follower that has registered it last. Each follower has a unique
/// number. A consumer that is absent, or was registered below level 8, has the holder 0.
struct Holders {
  u64le own{};
  /// An acknowledgement also succeeds if this is the holder, and then takes the consumer over.
  u64le replaced{};
};

/// The name of an entity follows in a kReadEvents. A request of a consumer continues with Holders
/// if it has them, the consumer's name of `count` bytes, and the name of an entity. Unused fields
/// are zero.
struct RequestHead {
  std::array<char, kRequestMark.size()> mark;
  RequestKind kind;
  u64le number;  // the time, the key class, or EventCursor::next
  u64le check;
  u32le count;  // It is the extra growth in a kRunTimers.

  bool is_of_consumer() const {
    return kind >= RequestKind::kAcknowledge && kind <= RequestKind::kReadAsHolder;
  }
  bool has_holders() const { return is_of_consumer() && kind >= RequestKind::kAcknowledgeAsHolder; }
  bool reads_events() const {
    return kind == RequestKind::kReadEvents || kind == RequestKind::kReadAsHolder;
  }
  bool removes_consumer() const {
    return kind == RequestKind::kRemoveConsumer || kind == RequestKind::kRemoveAsHolder;
  }
  std::size_t names_offset() const { return sizeof *this + (has_holders() ? sizeof(Holders) : 0); }
  /// These are for a request that parse_request() has returned for `body`.
  Holders holders(std::string_view body) const {
    return has_holders() ? *reinterpret_cast<const Holders*>(&body[sizeof *this]) : Holders{};
  }
  std::string_view consumer(std::string_view body) const {
    return body.substr(names_offset(), is_of_consumer() ? count.get() : 0);
  }
  std::string_view entity(std::string_view body) const {
    return body.substr(names_offset() + consumer(body).size());
  }
};
static_assert(sizeof(RequestHead) == 28 && sizeof(Holders) == 16);

constexpr std::string_view kReservedBytes = "the command begins with bytes that are reserved";

/// Such a body never reaches the author's service.
inline bool is_request(std::string_view body) {
  return !body.empty() && body[0] == kRequestMark[0] && body.starts_with(kRequestMark);
}
/// Returns null unless `body` is a well-formed request.
const RequestHead* parse_request(std::string_view body);

/// A write to all key classes of all groups. It moves the clock to `time_ms`, which is not 0,
/// unless the clock is later already. Its reply is for decode_timer_status(). A client must send it
/// with one of the flags in statemachine/batch/timer_flags.h.
std::string tick_request(std::uint64_t time_ms);

/// A read of all key classes of all groups. The replies of several groups can be concatenated.
std::string timer_status_request();
struct TimerStatus {
  std::uint64_t clock_ms = 0;     // It is 0 before the first tick.
  std::uint64_t earliest_ms = 0;  // It is 0 if there is no timer.
  std::vector<std::uint32_t> due_classes;
  bool is_provisional = false;
};
std::optional<TimerStatus> decode_timer_status(std::string_view reply);
/// The reply has one of these for each run of key classes.
struct TimerStatusPart {
  static constexpr std::uint64_t kProvisionalBit = std::uint64_t{1} << 63U;

  u64le clock_ms;  // It may have kProvisionalBit.
  u64le earliest_ms;
  std::array<std::uint8_t, 32> due;  // one bit for each key class

  void add_timer(std::uint64_t time_ms);
  /// Returns false if the reply is malformed.
  bool add_parts(std::string_view reply);
};

/// A write to one key class, which runs some of its due timers, or only one if it has
/// `extra_growth`. Repeating it is harmless. Its reply is empty or one of the two texts below. It
/// gets kNoSpace if the timers do not fit into the headroom. The sender then repeats it without
/// extra growth, and with the flag kPostponeTimers.
std::string run_timers_request(std::uint32_t key_class, std::uint32_t extra_growth = 0);
constexpr std::string_view kMoreTimersDue = "more";
/// The next timer, or the debt of the class, exceeds what the request has set aside.
constexpr std::string_view kMoreGrowthNeeded = "grow";
/// Returns the extra growth of the request that must follow this reply, if one must.
std::optional<std::uint32_t> next_timer_growth(std::uint32_t extra_growth, std::string_view reply);

/// A place between two events of an entity. The default lies before the first event of all.
struct EventCursor {
  std::uint64_t next = 1;  // the number of the event that follows
  /// A hash of all earlier events and their times. A restore lets an entity use numbers again, and
  /// this tells the two histories apart.
  std::uint64_t check = 0;
  bool operator==(const EventCursor&) const = default;
};
/// These stand for the place before the oldest event that is kept, and behind the newest one.
constexpr EventCursor kOldestEvent{0, 0};
constexpr EventCursor kNewEvents{~std::uint64_t{0}, 0};

/// A read of up to `count_max` events. It may return fewer to keep its reply short. It gets
/// kNotFound if the log has dropped the cursor's event, and kRefused if the cursor is from another
/// history. Both come with an explanation.
std::string read_events_request(std::string_view entity, EventCursor from, std::uint32_t count_max);
struct EventPage {
  struct Event {
    EventCursor after;       // The event's number is `after.next - 1`.
    std::string_view bytes;  // They lie in the reply.
  };
  std::vector<Event> events;
  EventCursor next;  // The next read continues here, also if there were no events.
  bool has_more = false;
};
/// The result takes the memory of `spare`.
std::optional<EventPage> decode_events(std::string_view reply, EventPage spare = {});
/// The reply has this, and then an EventHead and the bytes of each event.
struct EventPageHead {
  u64le first;  // With `check`, it is the cursor before the first event of the reply.
  u64le check;
  u64le end;  // the number that the entity's next event will get
};
struct EventHead {
  u64le check;  // of the cursor behind the event
  u32le bytes;
};

constexpr std::size_t kConsumerNameBytesMax = 64;
constexpr std::size_t kConsumersMax = 64;  // of one entity
/// Metrics show the name, so it has only letters, digits and the characters "_-.:".
bool is_consumer_name(std::string_view name);

/// Replaces `body` with any request, and keeps its memory.
///
/// kAcknowledge is a write that lets the entity drop the events before `cursor`, and keep the
/// others for the consumer. A consumer's place never goes back, and kOldestEvent and kNewEvents
/// only say where a new one begins. It fails as a read does, or with kTooLarge beyond
/// kConsumersMax. Its reply is a page without events, at the consumer's place. kRemoveConsumer ends
/// all that. kReadAsHolder reads kEventsPerFetch events. A request with `holders` gets kWrongType
/// if another follower holds the consumer, and the reply is that holder as a u64le.
void write_request(std::string& body, RequestKind kind, EventCursor cursor, std::uint32_t count,
                   std::string_view consumer, std::string_view entity, const Holders& holders = {});

/// The hint that is raised when an entity has new events.
std::uint64_t event_topic(std::uint8_t service, std::string_view entity);
/// The place of an entity in the footprint space. Its top byte is the entity's key class.
std::uint64_t entity_hash(std::string_view entity);

}  // namespace annulus::statemachine::entity
