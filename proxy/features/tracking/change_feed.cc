#include "proxy/features/tracking/change_feed.h"

#include <algorithm>
#include <bit>

#include "consensus/wire/hint_messages.h"
#include "proxy/cluster/hub_commands.h"
#include "services/kv/changes/change_protocol.h"
#include "services/kv/table/kv_segment.h"

namespace annulus::proxy {
namespace {

namespace kv = statemachine::kv;
using statemachine::CommandStatus;

/// Under a stream of writes, a round gathers the changes of this long.
constexpr Nanos kHintedInterval = kMillisecond;
/// These rounds find the changes whose hints were lost.
constexpr Nanos kUnhintedInterval = 100 * kMillisecond;
/// A proxy that is cut off leaves its clients' caches stale for at most this long.
constexpr Nanos kFeedSilenceMax = 2 * kSecond;
constexpr Nanos kLeaseInterval = static_cast<Nanos>(kv::kChangeLeaseMs) * kMillisecond / 4;
constexpr std::uint64_t kLeaseIdBit = 1U << 16U;

void decode_changes(std::string_view reply, ChangeFeed::Round& round) {
  for (kv::KvChange change{}; redis::take_wire(reply, change);) {
    const std::string_view key = reply.substr(0, change.key_bytes);
    reply.remove_prefix(key.size());
    round.changes_all |= key.empty();
    round.changes.push_back({change.instance, kv::name_of(key), change.write_id});
  }
}

}  // namespace

void ChangeFeed::start(Nanos now) {
  if (state_ != State::kOff) return;
  state_ = State::kStarting;
  heard_at_ = round_begun_at_ = now;
  client_.listen(kv::kChangesTopic);
  follow_groups();
}

/// Each group begins with the class of its hub. Some changes may be reported twice.
void ChangeFeed::follow_groups() {
  const std::uint64_t cursor = reported_through();
  partitions_.clear();
  group_starts_ = thread_.group_starts;
  for (std::uint32_t left = group_starts_; left != 0;) {
    const HubAddress first = hub_of(client_, std::countr_zero(left));
    left &= left - 1;
    const std::uint32_t end =
        left == 0 ? kv::kKeyClasses : hub_of(client_, std::countr_zero(left)).key_class;
    partitions_.push_back({statemachine::PartitionMap::answered_by(first.place),
                           kv::pack_classes(first.key_class, end - 1)});
    partitions_.back().cursor = cursor;
  }
}

bool ChangeFeed::is_waiting() const {
  return is_reading_ || std::ranges::count(partitions_, kNever, &Partition::lease_due_at) != 0;
}

bool ChangeFeed::try_stop() {
  if (is_waiting()) return false;
  state_ = State::kOff;
  partitions_.clear();
  client_.unlisten(kv::kChangesTopic);
  return true;
}

std::uint64_t ChangeFeed::reported_through() const {
  const auto slowest = std::ranges::min_element(partitions_, {}, &Partition::cursor);
  return slowest == partitions_.end() ? 0 : slowest->cursor;
}

void ChangeFeed::on_hint(std::uint64_t topic, Nanos /*now*/) {
  is_hinted_ |= topic == kv::kChangesTopic || topic == consensus::kEveryTopic;
}

Nanos ChangeFeed::round_due_at() const {
  if (wanted_ > rounds_ && !has_failed_) return round_begun_at_;
  return round_begun_at_ + (is_hinted_ && !has_failed_ ? kHintedInterval : kUnhintedInterval);
}

void ChangeFeed::send(Nanos now) {
  if (group_starts_ != thread_.group_starts && !is_waiting()) follow_groups();
  if (!is_reading_ && now >= round_due_at()) {
    is_reading_ = true;
    is_hinted_ = false;
    round_begun_at_ = now;
    for (Partition& partition : partitions_) partition.step = Step::kUnsent;
  }
  for (std::size_t i = 0; i < partitions_.size(); ++i) {
    Partition& partition = partitions_[i];
    if (now >= partition.lease_due_at && time_.is_known() &&
        submit({.op = kv::KvOp::kLogChanges, .first = time_.now_ms()}, i, now)) {
      partition.lease_sent_at = now;
      partition.lease_due_at = kNever;
    }
    if (partition.step != Step::kUnsent) continue;
    // A feed that is not live only asks where the log ends.
    const std::int64_t after =
        state_ == State::kLive ? static_cast<std::int64_t>(partition.cursor) : INT64_MAX;
    if (submit({.op = kv::KvOp::kReadChanges, .first = after, .last = partition.classes}, i, now)) {
      partition.step = Step::kSent;
    }
  }
}

/// Only a read of an ordered stream shares no instance with writes, which a cursor could not split.
bool ChangeFeed::submit(const kv::KvRequest& request, std::size_t index, Nanos now) {
  if (client_.is_down(partitions_[index].place)) return false;
  const ProxyOptions& options = thread_.options;
  const bool reads = kv::read_only(request.op);
  for (const statemachine::SessionHandle session : sessions_.group(false).handles) {
    std::span<std::byte> body;
    const auto outcome = client_.submit_at(
        partitions_[index].place, session, options.services.kv, reads ? statemachine::kReadOnly : 0,
        kv::body_bytes(request), tag_for((reads ? 0 : kLeaseIdBit) | index), now, body,
        options.deadline, options.stream(reads ? OwnStream::kChanges : OwnStream::kWrites),
        reads ? thread_.common_grant : 0);
    if (outcome != statemachine::SubmitOutcome::kAccepted) continue;
    kv::encode(request, body);
    submitted_at_ = now;
    return true;
  }
  return false;
}

void ChangeFeed::on_answer(const statemachine::Completion& completion, Nanos now) {
  Partition& partition = partitions_[id_of(completion) % kLeaseIdBit];
  if ((id_of(completion) & kLeaseIdBit) != 0) {
    const bool is_renewed = completion.status == CommandStatus::kOk;
    partition.lease_due_at = now + (is_renewed ? kLeaseInterval : kUnhintedInterval);
    has_failed_ = false;
    request_round();
    return;
  }
  partition.step = Step::kAnswered;
  partition.status = completion.status;
  partition.as_of = raw(completion.as_of);
  partition.reply = kv::as_text(completion.reply);
  if (completion.status == CommandStatus::kNotFound && partition.lease_due_at != kNever) {
    partition.lease_due_at = partition.lease_sent_at + kUnhintedInterval;
  }
}

std::optional<ChangeFeed::Round> ChangeFeed::take_round(Nanos now) {
  const auto is_answered = [](const Partition& each) { return each.step == Step::kAnswered; };
  if (is_reading_ && std::ranges::all_of(partitions_, is_answered)) return end_round(now);
  if (state_ == State::kBroken || now - heard_at_ < kFeedSilenceMax) return std::nullopt;
  return lose_changes();
}

ChangeFeed::Round ChangeFeed::end_round(Nanos now) {
  is_reading_ = false;
  ++rounds_;
  has_failed_ = std::ranges::any_of(partitions_, [](const Partition& each) {
    return each.status != CommandStatus::kOk || each.as_of == 0;
  });
  if (has_failed_) return state_ == State::kLive ? lose_changes() : Round{};
  heard_at_ = now;
  Round round{.changes_all = state_ == State::kBroken};
  for (Partition& partition : partitions_) {
    partition.cursor = std::max(partition.cursor, partition.as_of);
    decode_changes(partition.reply, round);
  }
  if (round.changes_all || state_ != State::kLive) last_gap_ = rounds_;
  state_ = State::kLive;
  std::ranges::sort(round.changes, {}, &KeyChange::instance);
  return round;
}

ChangeFeed::Round ChangeFeed::lose_changes() {
  thread_.counters[ProxyCounter::kChangeFeedBreaks].add();
  state_ = State::kBroken;
  return {.changes_all = true};
}

Nanos ChangeFeed::due_at(Nanos now) const {
  if (submitted_at_ == now) return now;  // The client sends it in the next turn.
  Nanos due = is_reading_ ? kNever : round_due_at();
  if (state_ != State::kBroken) due = std::min(due, heard_at_ + kFeedSilenceMax);
  for (const Partition& partition : partitions_) {
    const Nanos wanted = partition.step == Step::kUnsent ? now : partition.lease_due_at;
    due = std::min(due, std::max(wanted, now + kMillisecond));
  }
  return due;
}

}  // namespace annulus::proxy
