#include "proxy/features/pubsub/hub_client.h"

#include <algorithm>
#include <bit>
#include <charconv>
#include <utility>

#include "dataplane/random_epoch.h"
#include "services/kv/kv_topics.h"
#include "statemachine/batch/enforced_settings.h"

namespace annulus::proxy {
namespace {

namespace hubs = statemachine::kv::redis;

/// A renewal also finds messages whose hint was lost.
constexpr Nanos kRenewalInterval = kSecond;
constexpr Nanos kHubSilenceMax = static_cast<Nanos>(hubs::kHubLeaseMs) * kMillisecond;
/// A longer update is split, because only a body that fits a value can go to one partition.
constexpr std::size_t kUpdateBytesMax = 8'192;
constexpr std::uint32_t kReadingSerial = 0xffffffff;
/// A hub keeps messages, and makes publishers wait, until it hears that they were read. It is told
/// after this part of a full log. The member cannot see the size of messages for others, so the hub
/// is also told after this time.
constexpr std::uint64_t kReportShare = 64;
constexpr Nanos kReportDelay = 20 * kMillisecond;

/// Takes the notice of a hub's sources off the front of a reading. Returns 0 if there is none.
std::uint32_t take_sources(std::string_view& records) {
  std::string_view rest = records;
  hubs::HubRecord record{};
  hubs::HubMessage notice{};
  if (!take_wire(rest, record) || !take_wire(rest, notice) ||
      notice.channel_bytes != hubs::kSourcesMark) {
    return 0;
  }
  records = rest;
  return static_cast<std::uint32_t>(notice.members.get());
}

}  // namespace

HubClient::HubClient(statemachine::Client& client, std::uint8_t service, std::uint32_t stream,
                     consensus::ClusterClock& time, Sink& sink)
    : client_(client),
      stream_(stream),
      time_(time),
      sink_(sink),
      sessions_(client, service, kSessions) {}

void HubClient::join(Nanos now) {
  id_ = dataplane::random_epoch();
  renew_at_ = now + kRenewalInterval;
  joined_places_ = 0;
  join_new_hubs(now);
}

/// The client hears of a new group when its split begins, and replicas wait a while before they
/// split.
std::span<HubClient::Hub> HubClient::join_new_hubs(Nanos now) {
  namespace kv = statemachine::kv;
  const std::uint64_t places = raw(has_founding_partitions(client_)
                                       ? consensus::first_partitions(client_.map()->partitions())
                                       : client_.group_starts());
  const std::size_t known = hubs_.size();
  for (std::uint64_t left = places & ~joined_places_; left != 0; left &= left - 1) {
    const HubAddress address = hub_of(client_, std::countr_zero(left));
    Hub hub{.key_class = address.key_class, .place = address.place, .heard_at = now};
    hub.topic = kv::topic_of(kv::StoredKey(kv::kInternalSpace, hubs::hub_key(hub.key_class)));
    client_.listen(hub.topic);
    update(hubs_.emplace_back(std::move(hub)), HubAction::kJoin, 0, {});
  }
  joined_places_ |= places;
  return std::span(hubs_).subspan(known);
}

void HubClient::leave() {
  unsent_.clear();
  for (Hub& hub : hubs_) {
    update(hub, HubAction::kLeave, 0, {});
    client_.unlisten(hub.topic);
  }
  hubs_.clear();
  ++generation_;
  renew_at_ = kNever;
}

void HubClient::fail() {
  leave();
  sink_.on_lost();
}

HubClient::Ticket HubClient::change(std::span<const Count> counts, bool adds, Nanos now) {
  if (hubs_.empty()) join(now);
  const Ticket ticket = ticket_next_++;
  send_counts(hubs_, counts, adds ? HubAction::kSubscribe : HubAction::kUnsubscribe, ticket);
  send_unsent(now);
  return ticket;
}

void HubClient::send_counts(std::span<Hub> targets, std::span<const Count> counts, HubAction action,
                            Ticket ticket) {
  std::vector<std::string> subscriptions;
  std::size_t bytes = 0;
  for (const Count& count : counts) {
    const hubs::HubSubscription subscription{count.kind, count.clients};
    bytes += subscriptions.emplace_back(wire_text(subscription)).append(count.name).size();
    if (bytes < kUpdateBytesMax && &count != &counts.back()) continue;
    for (Hub& hub : targets) update(hub, action, ticket, subscriptions);
    subscriptions.clear();
    bytes = 0;
  }
}

std::vector<std::byte> HubClient::body_of(std::string_view command, const Hub& hub,
                                          HubAction action,
                                          std::span<const std::string> subscriptions) {
  const hubs::HubRequest request{hub.key_class, action, log_bytes_max_, id_,
                                 hub.cursor.value_or(0)};
  return hub_command_body(command, request, time_.now_ms(), subscriptions);
}

std::uint64_t HubClient::tag_of(const Hub& hub, std::uint32_t serial) const {
  return tag_for(std::uint64_t{generation_} << 40U | std::uint64_t{hub.key_class} << 32U | serial);
}

void HubClient::update(Hub& hub, HubAction action, Ticket ticket,
                       std::span<const std::string> subscriptions) {
  const std::uint32_t serial = hub.serial_next;
  hub.serial_next = (serial + 1) % kReadingSerial;
  hub.updates.push_back({serial, ticket, {}});
  hub.unreported_bytes = 0;
  hub.report_at = kNever;
  unsent_.push_back({{hub.place, 0, stream_, tag_of(hub, serial), {}},
                     body_of(hubs::kHubUpdateCommand, hub, action, subscriptions)});
}

void HubClient::send_unsent(Nanos now) {
  for (; !unsent_.empty(); unsent_.pop_front()) {
    Unsent& unsent = unsent_.front();
    unsent.command.body = unsent.body;
    if (sessions_.submit(unsent.command, now) != statemachine::SubmitOutcome::kAccepted) return;
  }
}

void HubClient::on_hint(std::uint64_t topic, Nanos /*now*/) {
  for (Hub& hub : hubs_) hub.may_have_news |= topic == hub.topic || topic == consensus::kEveryTopic;
}

void HubClient::follow_hubs(bool is_needed, bool may_read, std::uint16_t grant, Nanos now) {
  if (!hubs_.empty() && client_.has_places()) {
    const std::span<Hub> added = join_new_hubs(now);
    for (Hub& hub : added) hub.lacks_subscriptions = true;
    if (!added.empty()) send_counts(added, sink_.subscriptions(), HubAction::kSubscribe, 0);
  }
  const bool renews = now >= renew_at_;
  if (renews) {
    renew_at_ = now + kRenewalInterval;
    const auto is_silent = [now](const Hub& hub) { return now - hub.heard_at >= kHubSilenceMax; };
    if (!is_needed) leave();
    if (std::ranges::any_of(hubs_, is_silent)) fail();
  }
  for (Hub& hub : hubs_) {
    hub.may_have_news |= renews && hubs_.size() > 1;  // Its sources may have changed.
    if (hub.is_answered() && (renews || now >= hub.report_at)) {
      update(hub, HubAction::kUnsubscribe, 0, {});
    }
    hub.is_revoked &= hub.grant == grant;
    if (!may_read || !hub.wants_reading()) continue;
    hub.may_have_news = false;
    hub.is_reading = true;
    hub.grant = grant;
    unsent_.push_back(
        {{hub.place, statemachine::kReadOnly, stream_, tag_of(hub, kReadingSerial), {}, 0, grant},
         body_of(hubs::kHubReadCommand, hub, HubAction::kDeliver, {})});
  }
  send_unsent(now);
}

Nanos HubClient::deadline(Nanos now) const {
  if (std::ranges::any_of(hubs_, &Hub::wants_reading)) return now;
  const bool is_waiting = !unsent_.empty() || std::ranges::any_of(hubs_, &Hub::is_revoked);
  Nanos deadline = !is_waiting ? renew_at_ : now + kMillisecond;
  for (const Hub& hub : hubs_) {
    if (hub.is_answered()) deadline = std::min(deadline, hub.report_at);
  }
  return deadline;
}

void HubClient::on_answer(const statemachine::Completion& completion, Nanos now) {
  const auto key_class = static_cast<std::uint8_t>(id_of(completion) >> 32U);
  const auto serial = static_cast<std::uint32_t>(id_of(completion));
  const auto hub = std::ranges::find(hubs_, key_class, &Hub::key_class);
  if (hub == hubs_.end() || completion.tag != tag_of(*hub, serial)) return;
  hub->heard_at = now;
  const bool is_sound = serial == kReadingSerial ? take_reading(*hub, completion, now)
                                                 : take_update(*hub, serial, completion);
  if (!is_sound) fail();
}

bool HubClient::take_update(Hub& hub, std::uint32_t serial,
                            const statemachine::Completion& completion) {
  const auto update = std::ranges::find(hub.updates, serial, &Update::serial);
  if (update == hub.updates.end()) return false;
  std::uint64_t log_next = 0;
  if (completion.status == statemachine::CommandStatus::kNoSpace && update->ticket != 0) {
    sink_.on_refused(update->ticket);
  } else if (const auto number = hub_reply_content(completion, ':')) {
    std::from_chars(number->data(), number->data() + number->size(), log_next);
  } else {
    return false;
  }
  update->log_next = log_next;
  // If the split has come first, the new group may have published to nobody.
  if (hub.lacks_subscriptions && client_.has_heard_group_at(hub.place)) return false;
  hub.lacks_subscriptions &= !hub.is_answered();
  if (!hub.cursor) hub.cursor = hub.updates.front().log_next;  // The first update is the join.
  hub.may_have_news |= log_next > hub.cursor.value_or(0);
  if (hub.cursor) advance(hub, *hub.cursor);
  return true;
}

bool HubClient::take_reading(Hub& hub, const statemachine::Completion& completion, Nanos now) {
  hub.is_reading = false;
  hub.is_revoked = completion.status == statemachine::kGrantRevoked;
  hub.may_have_news |= hub.is_revoked;
  if (hub.is_revoked) return true;
  std::string_view rest = hub_reply_content(completion, '$').value_or("");
  hubs::HubReading reading{};
  if (!take_wire(rest, reading)) return false;
  const std::uint32_t sources = take_sources(rest);
  if (read_earlier_hubs_first(hub, sources)) return true;
  hub.unreported_bytes += rest.size();
  if (reading.cursor.get() != hub.cursor) {
    const bool is_much = hub.unreported_bytes > log_bytes_max_ / kReportShare;
    hub.report_at = std::min(hub.report_at, is_much ? now : now + kReportDelay);
  }
  while (!rest.empty()) {
    hubs::HubRecord record{};
    if (!take_wire(rest, record) || record.bytes > rest.size()) return false;
    std::string_view content = rest.substr(0, record.bytes);
    rest.remove_prefix(record.bytes);
    hubs::HubMessage message{};
    if (!take_wire(content, message)) return false;
    if (message.channel_bytes == hubs::kMissedChannelMark) {
      sink_.on_missed(message.kind, content);
      continue;
    }
    if (message.channel_bytes > content.size()) return false;
    advance(hub, record.number);
    sink_.on_message(message.kind, content.substr(0, message.channel_bytes),
                     content.substr(message.channel_bytes));
  }
  advance(hub, reading.cursor);
  hub.sources.on_delivered(sources, reading.cursor, reading.log_next);
  hub.may_have_news |= reading.cursor < reading.log_next;
  for (Hub& each : hubs_) each.may_have_news |= std::exchange(each.waits_for_others, false);
  return true;
}

/// Returns true if the hub has to be read again after others. Hubs cannot wait for each other: a
/// hub waits only for lower ones, and for those without sources, which never wait.
bool HubClient::read_earlier_hubs_first(Hub& hub, std::uint32_t sources) {
  hub.waits_for_others = false;
  for (Hub& other : hubs_) {
    if (&other == &hub || !other.sources.overlaps(hub.key_class, sources)) continue;
    other.may_have_news = hub.waits_for_others = true;
  }
  return hub.waits_for_others;
}

/// All messages below `cursor` were delivered, so the changes that came before it take effect.
void HubClient::advance(Hub& hub, std::uint64_t cursor) {
  hub.cursor = cursor;
  const std::size_t before = hub.updates.size();
  while (!hub.updates.empty() &&
         hub.updates.front().log_next.value_or(~std::uint64_t{0}) <= cursor) {
    hub.updates.pop_front();
  }
  if (hub.updates.size() == before) return;
  Ticket unconfirmed = ticket_next_;
  for (const Hub& each : hubs_) {
    const auto first =
        std::ranges::find_if(each.updates, [](const Update& update) { return update.ticket != 0; });
    if (first != each.updates.end()) unconfirmed = std::min(unconfirmed, first->ticket);
  }
  sink_.on_confirmed_below(unconfirmed);
}

}  // namespace annulus::proxy
