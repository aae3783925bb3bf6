#include "proxy/cluster/settings_sync.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <utility>
#include <vector>

#include "proxy/connections/logins.h"
#include "proxy/connections/thread_pause.h"
#include "proxy/protocol/commands/reply.h"
#include "proxy/protocol/resp/string_writer.h"
#include "services/kv/kv_topics.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "services/redis/settings/settings_protocol.h"

namespace annulus::proxy {
namespace {

namespace kv = statemachine::kv;
using statemachine::CommandStatus;

constexpr Nanos kReadInterval = kSecond;
constexpr Nanos kOutdatedAfter = 2 * kReadInterval;
/// A failover gives many hints for every topic.
constexpr Nanos kReadDelayAfterLostHints = 20 * kMillisecond;
/// A change is enforced and answered this late, so that its hint has reached the other proxies by
/// then, and few commands are refused that their user may still send. The proxies listen only once
/// there are settings, so the first change waits for their next reading.
constexpr Nanos kHintTime = 10 * kMillisecond;
constexpr Nanos kNarrowingTime = 100 * kMillisecond;
constexpr Nanos kFirstChangeTime = kReadInterval + 200 * kMillisecond;

constexpr std::uint64_t kReadingId = 0;
constexpr std::uint64_t kChangeId = 1;

constexpr std::string_view kStoreNeeded =
    "ERR users and keyspace notifications need a key-value store: add it to the cluster's "
    "configuration";

std::uint64_t settings_topic() {
  return kv::topic_of(kv::StoredKey(kv::kInternalSpace, redis::settings_key()));
}

void set_events_of(ThreadState& thread, consensus::Rules rules) {
  thread.rules = rules;
  const ClusterSettings& settings = *thread.shared.cluster_settings;
  thread.common_grant = settings.common_grant;
  thread.eviction = settings.eviction;
  thread.events = settings.effective_events();
  if (thread.events != 0) thread.events |= redis::kAsOutputs;
}

}  // namespace

bool SettingsSync::is_outdated(Nanos now) const {
  if (state_.options.services.kv == 0) return false;
  return !state_.shared.cluster_settings->is_known ||
         now - state_.shared.settings_read_at.load(std::memory_order_relaxed) > kOutdatedAfter;
}

bool SettingsSync::can_ask() const {
  return state_.options.services.kv != 0 &&
         state_.health.load(std::memory_order_relaxed) < Health::kStalled;
}

bool SettingsSync::read_for(Connection& connection, Nanos now) {
  if (!can_ask()) return false;
  connection.parked = true;
  readers_.push_back({&connection, connection.id, now + kReadInterval});
  return true;
}

bool SettingsSync::confirm_for(Connection& connection, Nanos now) {
  if (state_.options.services.kv == 0 || !state_.shared.cluster_settings->is_known) return false;
  request_reading();
  if (state_.shared.settings_readings.is_silent()) return false;
  connection.parked = true;
  readers_.push_back({.connection = &connection,
                      .connection_id = connection.id,
                      .ends_at = now + kReadInterval,
                      .is_precaution = true});
  return true;
}

void SettingsSync::on_revoked(Connection* connection) {
  request_reading();
  if (connection == nullptr) return;
  connection->was_revoked = true;
  connection->is_unrestricted = false;  // AccessControl takes the flag.
}

void SettingsSync::change_for(Connection& connection, Edit edit, Nanos now) {
  connection.parked = true;
  changes_.push_back({.connection = &connection,
                      .connection_id = connection.id,
                      .ends_at = now + state_.options.deadline,
                      .is_muted = connection.muted(),
                      .grant = connection.grant,
                      .edit = std::move(edit)});
}

void SettingsSync::on_hint(std::uint64_t topic, Nanos now) {
  if (!is_listening_ || (topic != settings_topic() && topic != consensus::kEveryTopic)) return;
  is_hinted_ = true;
  read_at_ = std::min(read_at_, topic == settings_topic() ? now : now + kReadDelayAfterLostHints);
}

void SettingsSync::advance(Nanos now) {
  while (!readers_.empty()) {
    const Waiter& reader = readers_.front();
    if (now < reader.ends_at && (can_ask() || reader.is_precaution)) break;
    // Other clients need not wait as long for a cluster that does not answer.
    if (can_ask()) state_.shared.settings_read_at.store(now, std::memory_order_relaxed);
    if (now >= reader.ends_at) state_.shared.settings_readings.on_silence();
    resume_reader();
  }
  if (now >= announce_at_) {
    announce_at_ = kNever;
    changes_.push_back({.ends_at = now + state_.options.deadline, .is_covered = true});
  }
  if (!changes_.empty()) advance_change(now);
  const bool change_waits = !changes_.empty() && !changes_.front().is_covered;
  if (!is_reading_ &&
      (is_reading_requested_ || !readers_.empty() || change_waits || is_reading_due(now))) {
    read(now);
  }
}

void SettingsSync::advance_change(Nanos now) {
  if (step_ == Step::kSpreading && now >= spread_at_) return begin_announcing(now);
  if (step_ == Step::kAnnouncing) return announce(now);
  if (step_ != Step::kIdle) return;
  if (state_.options.services.kv == 0) return finish_change(kStoreNeeded);
  const Waiter& change = changes_.front();
  if (now >= change.ends_at) {
    Connection* const client = change.client();
    return finish_change(client == nullptr
                             ? std::string(kNotTakenInTime)
                             : client->pipeline.refuse(kNotTakenInTime, Retry::kByLibrary,
                                                       ProxyCounter::kNotAcceptedInTime));
  }
  if (change.is_covered) write(now);
}

bool SettingsSync::reads_periodically() const {
  return state_.shared.cluster_settings->version != 0 ||
         total_count(state_.shared, ProxyCounter::kConnectionsOpen) != 0;
}

bool SettingsSync::is_reading_due(Nanos now) const {
  if (now < read_at_ || state_.options.services.kv == 0) return false;
  return !state_.shared.cluster_settings->is_known ||
         (can_ask() && (is_hinted_ || reads_periodically()));
}

bool SettingsSync::ensure_current(Nanos now) {
  const Nanos age = now - state_.shared.settings_read_at.load(std::memory_order_relaxed);
  if (age <= kReadInterval || reads_periodically()) return true;
  if (!is_reading_ && can_ask()) read(now);
  return false;
}

void SettingsSync::read(Nanos now) {
  reading_number_ = state_.shared.settings_readings.begin();
  const u64le version = version_known_ = state_.shared.cluster_settings->version;
  if (!submit(std::array{redis::kReadSettingsCommand, redis::wire_text(version)},
              statemachine::kReadOnly, now)) {
    return;
  }
  is_reading_ = true;
  reading_sent_at_ = now;
  is_hinted_ = is_reading_requested_ = false;
  if (state_.is_first()) read_at_ = now + kReadInterval;
  for (Waiter& reader : readers_) reader.is_sent_for = true;
  for (Waiter& change : changes_) change.is_sent_for = true;
}

/// A change that alters nothing is announced too, since it may repeat one that is not enforced yet.
void SettingsSync::write(Nanos now) {
  Waiter& change = changes_.front();
  const ClusterSettings& present = *state_.shared.cluster_settings;
  if (!change.edit) return begin_announcing(now);
  if (change.grant != 0 && !has_grant(present, change.grant)) {
    return finish_change(error_text(statemachine::kGrantRevoked));
  }
  ClusterSettings edited = present;
  Outcome outcome = change.edit(edited);
  if (!outcome.error.empty()) return finish_change(outcome.error);
  change.reply = std::move(outcome.reply);
  has_narrowed_ = renew_grants(present, edited);
  text_sent_ = edited.encode();
  if (text_sent_ == present.encode()) return begin_announcing(now);
  if (text_sent_.size() > redis::kSettingsBytesMax) {
    return finish_change("ERR the users may take " + std::to_string(redis::kSettingsBytesMax) +
                         " bytes together; delete some, or give them fewer rules");
  }
  // The replicas take over the choice of events first. Otherwise some writes would have the new
  // events and others not, while the proxies hear of the change one after the other.
  if (edited.events != present.events && !std::exchange(change.has_handed_over, true)) {
    queue_pages(pages_of(present, state_.options.services.kv));
    step_ = Step::kAnnouncing;
    return announce(now);
  }
  const u64le version = version_edited_ = present.version;
  if (submit(std::array<std::string_view, 3>{redis::kWriteSettingsCommand,
                                             redis::wire_text(version), text_sent_},
             0, now)) {
    step_ = Step::kWriting;
  }
}

/// Only a client's change sets the rule of eviction here, because that command waits for a replica
/// that is loading. The Evictor sets it otherwise.
void SettingsSync::begin_announcing(Nanos now) {
  const ClusterSettings& settings = *state_.shared.cluster_settings;
  const std::uint8_t service = state_.options.services.kv;
  if (changes_.front().connection != nullptr && settings.eviction.bits != 0) {
    const kv::KvRequest request{.op = kv::KvOp::kSetEviction, .first = settings.eviction.bits};
    announcements_.push_back({service, std::vector<std::byte>(kv::body_bytes(request))});
    kv::encode(request, announcements_.back().body);
  }
  if (needs_enforcing(settings)) queue_pages(pages_of(settings, service));
  version_announced_ = settings.version;
  announce_at_ = kNever;
  changes_.front().ends_at = now + state_.options.deadline;
  changes_.front().is_made = true;
  step_ = Step::kAnnouncing;
  announce(now);
}

void SettingsSync::queue_pages(const std::vector<statemachine::SettingsPage>& pages) {
  for (const statemachine::SettingsPage& page : pages) {
    const auto bytes = std::as_bytes(std::span{&page, 1});
    announcements_.push_back({statemachine::kSystemService, {bytes.begin(), bytes.end()}});
  }
}

/// All groups execute a command at the same place in the order, so one answer is enough.
void SettingsSync::announce(Nanos now) {
  if (announcements_.empty()) {
    step_ = Step::kIdle;
    return changes_.front().is_made ? finish_change() : void();
  }
  if (now >= changes_.front().ends_at)
    return finish_change(error_text(CommandStatus::kOutcomeUnknown));
  const auto& [service, body] = announcements_.front();
  if (sessions_.submit_own(statemachine::PartitionMap::kAnyGroup, service, 0, body,
                           tag_for(kChangeId), now)) {
    step_ = Step::kAnnounced;
  }
}

bool SettingsSync::submit(redis::Arguments arguments, std::uint8_t flags, Nanos now) {
  std::vector<std::byte> body(redis::body_bytes(arguments));
  redis::encode({.time = static_cast<std::uint64_t>(state_.unix_time_us() / 1'000)}, arguments,
                body);
  const std::uint8_t service = state_.options.services.kv;
  const std::uint32_t place = client_.place_of(service, body);
  return sessions_.submit_own(place, flags, body, tag_for(flags == 0 ? kChangeId : kReadingId),
                              now);
}

void SettingsSync::on_answer(const statemachine::Completion& completion, Nanos now) {
  if (id_of(completion) == kReadingId) return take_reading(completion, now);
  step_ == Step::kWriting ? take_writing(completion, now) : take_announcement(completion.status);
}

void SettingsSync::take_reading(const statemachine::Completion& completion, Nanos now) {
  is_reading_ = false;
  std::string_view text = kv::as_text(completion.reply);
  redis::SettingsHead head{};
  if (completion.status == CommandStatus::kOk && redis::take_wire(text, head)) {
    rules_ = {head.feature_level};
    install(version_known_, head.version, text, now);
    state_.shared.settings_read_at.store(now, std::memory_order_relaxed);
    state_.shared.settings_confirmed_at.store(reading_sent_at_, std::memory_order_relaxed);
    state_.shared.settings_readings.finish(reading_number_);
    for (Waiter& change : changes_) change.is_covered |= change.is_sent_for;
  } else {
    state_.shared.settings_readings.on_silence();
    is_reading_requested_ |= completion.status == CommandStatus::kOutcomeUnknown;
    if (state_.is_first()) read_at_ = now + kReadDelayAfterLostHints;
  }
  while (!readers_.empty() && readers_.front().is_sent_for) resume_reader();
}

void SettingsSync::take_writing(const statemachine::Completion& completion, Nanos now) {
  if (completion.status != CommandStatus::kOk) return finish_change(error_text(completion.status));
  std::string_view reply = kv::as_text(completion.reply);
  redis::SettingsHead head{};
  if (!redis::take_wire(reply, head)) {
    step_ = Step::kIdle;
    changes_.front().is_covered = changes_.front().is_sent_for = false;
    return;
  }
  rules_ = {head.feature_level};
  install(version_edited_, head.version, text_sent_, now);
  if (changes_.front().connection == nullptr) return finish_change();
  step_ = Step::kSpreading;
  spread_at_ = now + (version_edited_ == 0 ? kFirstChangeTime
                      : has_narrowed_      ? kNarrowingTime
                                           : kHintTime);
}

/// An announcement may be repeated, so one whose outcome is unknown is sent again.
void SettingsSync::take_announcement(CommandStatus status) {
  step_ = Step::kAnnouncing;
  if (status == CommandStatus::kOk) return announcements_.pop_front();
  if (status != CommandStatus::kOutcomeUnknown && status != CommandStatus::kNoSuchSession) {
    finish_change(error_text(status));
  }
}

void SettingsSync::install(std::uint64_t version_sent, std::uint64_t version, std::string_view text,
                           Nanos now) {
  SharedState& shared = state_.shared;
  // Another thread may have got a later answer meanwhile. Otherwise a lower version means that the
  // cluster was restored.
  const auto is_news = [&] {
    const ClusterSettings& present = *shared.cluster_settings;
    return !present.is_known || (version != version_sent && version > present.version) ||
           (version < version_sent && present.version == version_sent);
  };
  if (is_news() || rules_.level > state_.rules.level) {
    const ThreadPause pause(connections_, now);
    const bool was_known = shared.cluster_settings->is_known;
    if (is_news()) {
      auto after = std::make_shared<ClusterSettings>(*shared.cluster_settings);
      after->is_known = true;
      after->version = version;
      after->decode(text);
      shared.cluster_settings = after;
      if (!was_known) warn_of_unused_password(*after, shared.password);
    }
    const consensus::Rules rules{std::max(rules_.level, state_.rules.level)};
    for (ThreadState* thread : pause.threads()) set_events_of(*thread, rules);
    sink_.on_new_settings(was_known);
    for (ConnectionTable* table : pause.tables()) table->wake();
  }
  if (state_.is_first() && version != 0 && !std::exchange(is_listening_, true)) {
    client_.listen(settings_topic());
  }
  if (state_.is_first()) plan_announcement(now);
  if (!has_applied_policy_) apply_configured_policy(now);
}

/// The delay leaves the other proxies as much time as the one that has made the change does.
void SettingsSync::plan_announcement(Nanos now) {
  if (state_.shared.cluster_settings->version == version_announced_) return;
  announce_at_ = std::min(announce_at_, now + kFirstChangeTime);
}

/// If the change fails, the next reading tries again.
void SettingsSync::apply_configured_policy(Nanos now) {
  const kv::EvictionPolicy policy = state_.options.eviction_policy;
  has_applied_policy_ = policy == state_.shared.cluster_settings->configured_policy;
  if (has_applied_policy_ || !changes_.empty()) return;
  const auto edit = [policy](ClusterSettings& settings) {
    if (std::exchange(settings.configured_policy, policy) != policy) settings.set_policy(policy);
    return Outcome{};
  };
  changes_.push_back({.ends_at = now + state_.options.deadline, .is_covered = true, .edit = edit});
}

void SettingsSync::resume_reader() {
  Connection& connection = *readers_.front().connection;
  if (connection.id == readers_.front().connection_id) {
    connection.has_read_settings = true;
    connection.is_unrestricted = false;  // AccessControl takes the flag.
    connections_.resume(connection);
  }
  readers_.pop_front();
}

void SettingsSync::finish_change(std::string_view error) {
  Waiter& change = changes_.front();
  if (step_ == Step::kAnnouncing && !announcements_.empty()) version_announced_ = 0;
  step_ = Step::kIdle;
  announcements_.clear();
  if (!error.empty()) {
    change.reply.clear();
    StringWriter(change.reply, false).error(error);
  }
  if (Connection* const client = change.client()) {
    client->pipeline.on_sent(true);
    if (!change.is_muted) replies_.send(*client, change.reply);
    connections_.resume(*client);
  }
  changes_.pop_front();
}

}  // namespace annulus::proxy
