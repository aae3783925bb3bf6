#include "proxy/settings/settings_sync.h"

#include <algorithm>
#include <array>
#include <cstdio>
#include <utility>
#include <vector>

#include "proxy/access/logins.h"
#include "proxy/administration/thread_pause.h"
#include "proxy/resp/reply.h"
#include "proxy/resp/string_writer.h"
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
/// A change is answered this late, so that its hint has reached the other proxies by then. They
/// listen only once there are settings, so the first change waits for their next reading.
constexpr Nanos kHintTime = 10 * kMillisecond;
constexpr Nanos kFirstChangeTime = kReadInterval + 200 * kMillisecond;

constexpr std::string_view kLevelNeeded =
    "ERR users and keyspace notifications need feature level 3 and a key-value store: run "
    "`annulus cluster upgrade` once all nodes have this release";

std::uint64_t settings_topic() {
  return kv::topic_of(kv::StoredKey(kv::kInternalSpace, redis::settings_key()));
}

void set_events_of(ThreadState& thread, std::uint16_t feature_level) {
  thread.feature_level = feature_level;
  thread.eviction = thread.shared.cluster_settings->eviction;
  const redis::EventMask impossible = thread.eviction.evicts() ? 0 : redis::kEvictedEvents;
  thread.events = redis::effective_events(thread.shared.cluster_settings->events & ~impossible);
  if (thread.events != 0 && feature_level >= kv::kOutputsLevel) {
    thread.events |= redis::kAsOutputs;
  } else if (thread.partitions > 1) {
    thread.events = 0;
  }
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

void SettingsSync::change_for(Connection& connection, Edit edit, Nanos now) {
  connection.parked = true;
  changes_.push_back({.connection = &connection,
                      .connection_id = connection.id,
                      .ends_at = now + state_.options.deadline,
                      .is_muted = connection.muted(),
                      .edit = std::move(edit)});
}

void SettingsSync::on_hint(std::uint64_t topic, Nanos now) {
  if (!is_listening_ || (topic != settings_topic() && topic != consensus::kEveryTopic)) return;
  is_hinted_ = true;
  read_at_ = std::min(read_at_, topic == settings_topic() ? now : now + kReadDelayAfterLostHints);
}

void SettingsSync::advance(Nanos now) {
  while (!readers_.empty() && (now >= readers_.front().ends_at || !can_ask())) {
    // Other clients need not wait as long for a cluster that does not answer.
    if (can_ask()) state_.shared.settings_read_at.store(now, std::memory_order_relaxed);
    resume_reader();
  }
  if (step_ == Step::kSpreading && now >= spread_at_) {
    step_ = Step::kIdle;
    finish_change();
  }
  if (step_ != Step::kIdle) return;
  if (!changes_.empty() && state_.options.services.kv == 0) return finish_change(kLevelNeeded);
  if (!changes_.empty() && now >= changes_.front().ends_at) return finish_change(kNotExecuted);
  if (readers_.empty() && !changes_.empty() && changes_.front().is_covered) return write(now);
  if (!readers_.empty() || !changes_.empty() || is_reading_due(now)) read(now);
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
  if (step_ == Step::kIdle && can_ask()) read(now);
  return false;
}

void SettingsSync::read(Nanos now) {
  const u64le version = version_sent_ = state_.shared.cluster_settings->version;
  if (!submit(std::array{redis::kReadSettingsCommand, redis::wire_text(version)},
              statemachine::kReadOnly, now)) {
    return;
  }
  step_ = Step::kReading;
  is_hinted_ = false;
  if (state_.is_first()) read_at_ = now + kReadInterval;
  for (Waiter& reader : readers_) reader.is_covered = true;
  for (Waiter& change : changes_) change.is_covered = true;
}

void SettingsSync::write(Nanos now) {
  const ClusterSettings& present = *state_.shared.cluster_settings;
  ClusterSettings edited = present;
  Outcome outcome = changes_.front().edit(edited);
  changes_.front().reply = std::move(outcome.reply);
  text_sent_ = edited.encode();
  if (!outcome.error.empty() || text_sent_ == present.encode()) return finish_change(outcome.error);
  if (feature_level_ < redis::kSettingsLevel) return finish_change(kLevelNeeded);
  if (text_sent_.size() > redis::kSettingsBytesMax) {
    return finish_change("ERR the users may take " + std::to_string(redis::kSettingsBytesMax) +
                         " bytes together; delete some, or give them fewer rules");
  }
  const u64le version = version_sent_ = present.version;
  if (submit(std::array<std::string_view, 3>{redis::kWriteSettingsCommand,
                                             redis::wire_text(version), text_sent_},
             0, now)) {
    step_ = Step::kWriting;
  }
}

bool SettingsSync::submit(redis::Arguments arguments, std::uint8_t flags, Nanos now) {
  std::vector<std::byte> body(redis::body_bytes(arguments));
  redis::encode({.time = static_cast<std::uint64_t>(state_.unix_time_us() / 1'000)}, arguments,
                body);
  const std::uint8_t service = state_.options.services.kv;
  const std::uint32_t place = client_.client().place_of(service, body);
  return sessions_.submit_own(place, flags, body, tag_for(), now);
}

void SettingsSync::on_answer(const statemachine::Completion& completion, Nanos now) {
  const bool was_reading = std::exchange(step_, Step::kIdle) == Step::kReading;
  was_reading ? take_reading(completion, now) : take_writing(completion, now);
}

/// Replicas of earlier releases do not know the command, and neither does feature level 1.
void SettingsSync::take_reading(const statemachine::Completion& completion, Nanos now) {
  std::string_view text = kv::as_text(completion.reply);
  redis::SettingsHead head{};
  if (completion.status != CommandStatus::kMalformed &&
      (completion.status != CommandStatus::kOk || !redis::take_wire(text, head))) {
    for (Waiter& change : changes_) change.is_covered = false;
    if (state_.is_first()) read_at_ = now + kReadDelayAfterLostHints;
    while (!readers_.empty() && readers_.front().is_covered) resume_reader();
    return;
  }
  feature_level_ = head.feature_level;
  install(head.version, text, now);
  state_.shared.settings_read_at.store(now, std::memory_order_relaxed);
  while (!readers_.empty() && readers_.front().is_covered) resume_reader();
}

void SettingsSync::take_writing(const statemachine::Completion& completion, Nanos now) {
  if (completion.status != CommandStatus::kOk) return finish_change(error_text(completion.status));
  std::string_view reply = kv::as_text(completion.reply);
  redis::SettingsHead head{};
  if (!redis::take_wire(reply, head)) {
    changes_.front().is_covered = false;
    return;
  }
  install(head.version, text_sent_, now);
  if (changes_.front().connection == nullptr) return finish_change();
  step_ = Step::kSpreading;
  spread_at_ = now + (version_sent_ == 0 ? kFirstChangeTime : kHintTime);
}

void SettingsSync::install(std::uint64_t version, std::string_view text, Nanos now) {
  SharedState& shared = state_.shared;
  // Another thread may have got a later answer meanwhile. Otherwise a lower version means that the
  // cluster was restored.
  const auto is_news = [&] {
    const ClusterSettings& present = *shared.cluster_settings;
    return !present.is_known || (version != version_sent_ && version > present.version) ||
           (version < version_sent_ && present.version == version_sent_);
  };
  if (is_news()) {
    const ThreadPause pause(state_, now);
    if (!is_news()) return;
    const std::shared_ptr<const ClusterSettings> before = shared.cluster_settings;
    auto after = std::make_shared<ClusterSettings>(*before);
    after->is_known = true;
    after->version = version;
    after->decode(text);
    shared.cluster_settings = after;
    if (!before->is_known) warn_of_unused_password(*after, shared.password);
    for (ThreadState* thread : pause.threads()) {
      set_events_of(*thread, feature_level_);
      review_logins(*thread, *before, *after);
      thread->connections->wake();
    }
  }
  if (feature_level_ > state_.feature_level) {
    const ThreadPause pause(state_, now);
    for (ThreadState* thread : pause.threads()) set_events_of(*thread, feature_level_);
  }
  if (state_.is_first() && version != 0 && !std::exchange(is_listening_, true)) {
    client_.listen(settings_topic());
  }
  if (!has_applied_policy_) apply_configured_policy(now);
}

/// If the change fails, the next reading tries again.
void SettingsSync::apply_configured_policy(Nanos now) {
  const kv::EvictionPolicy policy = state_.options.eviction_policy;
  has_applied_policy_ = policy == state_.shared.cluster_settings->configured_policy;
  if (has_applied_policy_ || !changes_.empty()) return;
  if (feature_level_ < kv::kEvictionLevel) {
    if (std::exchange(has_warned_of_level_, true)) return;
    std::fputs(
        "warning: maxmemory_policy has no effect below feature level 4: run `annulus cluster "
        "upgrade` once all nodes have this release\n",
        stderr);
    return;
  }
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
  if (!error.empty()) {
    change.reply.clear();
    StringWriter(change.reply, false).error(error);
  }
  if (change.connection != nullptr && change.connection->id == change.connection_id) {
    if (!change.is_muted) replies_.send(*change.connection, change.reply);
    connections_.resume(*change.connection);
  }
  changes_.pop_front();
}

}  // namespace annulus::proxy
