#include "consensus/standby/follower.h"

#include <algorithm>
#include <functional>

#include "consensus/membership/membership.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {
namespace {

constexpr Nanos kAskSourcesEvery = 10 * kMillisecond;
/// The first site counts as gone when no majority of the acceptors has answered for so long.
constexpr Nanos kCutOffAfter = kSecond;
constexpr std::uint64_t kHandedAheadMax = 64;
/// A standby treats these as any replica does, and ignores what is meant for members.
constexpr MessageType kReplicaMessages[] = {
    MessageType::kConfiguration, MessageType::kHistoryAnswer, MessageType::kStateHash,
    MessageType::kStateAsk,      MessageType::kStateManifest, MessageType::kStatePull,
    MessageType::kStateChunk};

}  // namespace

Configuration members_seen_by(const std::optional<StandbyOptions>& standby, Configuration members) {
  if (!standby) return members;
  LearnerMember self{standby->id, {}};
  for (const LearnerMember& each : members.learners) {
    if ((raw(each.partitions) >> standby->partition & 1U) != 0) self.partitions = each.partitions;
  }
  // It hides a sixteenth replica, which only costs it one source of its state.
  members.learners.resize(kLearnersMax, {kNoNode, {}, {}});
  members.learners[kStandbyPlace] = self;
  return members;
}

Follower::Follower(const StandbyOptions& options, Port& port, Learner& learner,
                   dataplane::BufferPool& pool)
    : others_(options.others),
      port_(port),
      learner_(learner),
      pool_(pool),
      stream_(port.identity().epoch),
      recent_bytes_(pool.capacity()) {
  port_.set_node(kNoNode);
  sources_.reserve(kAcceptorsMax + kStandbysMax);
  list_sources();
}

void Follower::list_sources() {
  const Configuration& members = port_.configuration();
  epoch_ = members.epoch;
  // The initial members are not served either, so it first learns the present ones.
  const bool is_served = members.versions.rules().is_served();
  sources_.clear();
  for (const Member& each : members.acceptors) {
    if (is_served) sources_.push_back({each.endpoint, true});
  }
  for (const Endpoint& each : others_) sources_.push_back({each});
  is_streaming_ = false;
}

bool Follower::on_frame(const Received& in, Nanos now, Effects& effects) {
  if (effects.room() < Effects::kPerStepMax) port_.send(now, effects);
  if (in.type == MessageType::kFollowAnswer) on_answer(in, now);
  if (in.type == MessageType::kStandbyValue) on_value(in);
  // The file may have got another standby since this one has started.
  if (in.type == MessageType::kFollow && sources_.size() < kAcceptorsMax + kStandbysMax &&
      !std::ranges::contains(sources_, in.from, &Source::address)) {
    sources_.push_back({in.from});
  }
  // A standby that has restarted without the acceptors needs the members to get past a split.
  if (in.type == MessageType::kFollow && in.frame.header->config_epoch < epoch_) {
    ConfigurationNews::tell(in.from, port_.configuration(), effects);
  }
  return feed_.on_frame(in, now, effects) || std::ranges::count(kReplicaMessages, in.type) == 0;
}

void Follower::on_value(const Received& in) {
  const auto& m = message<StandbyValue>(in.frame);
  const Instance instance{m.instance.get()};
  if (instance < wanted_ || instance - handed_below_ >= RecentValues::kInstances / 2) return;
  values_.add(instance, from_wire(m.value), from_wire(m.fragment), in.frame.payload.bytes());
  recent_bytes_ += m.value.bytes.get() / 64 - recent_bytes_ / 64;
}

void Follower::on_answer(const Received& in, Nanos now) {
  const auto& m = message<FollowAnswer>(in.frame);
  const auto asked_at = static_cast<Nanos>(m.asked_at.get());
  const auto source = std::ranges::find(sources_, in.from, &Source::address);
  // The answer may be for an earlier start, whose clock had another origin.
  if (source == sources_.end() || asked_at < started_at_ || asked_at > now) return;
  if (source->asked_at != kNever && asked_at < source->asked_at) return;
  source->asked_at = asked_at;
  source->held = from_wire(m.held);
  if (source->is_acceptor) round_trip_ += (now - asked_at - round_trip_) / 8;
  learner_.on_decided({source->held.ballot, source->held.below, source->held.below});
}

DecidedValues::Lookup Follower::find(LogValue& read) {
  return values_.has(read.wanted.instance) && values_.copy(read, pool_) ? Lookup::kFound
                                                                        : Lookup::kBusy;
}

Nanos Follower::tick(bool has_state, Nanos now, Effects& effects) {
  if (started_at_ == kNever) started_at_ = answered_at_ = now;
  port_.send(now, effects);
  if (epoch_ != port_.configuration().epoch) list_sources();
  if (has_state) lag_.on_delivered(learner_.delivered_below());
  const Instance handed_before = handed_below_;
  hand_over(now);
  if (now >= ask_at_) {
    ask_at_ = now + kAskSourcesEvery;
    judge_answers(now);
    choose_source(now);
    ask(now, effects);
    const Nanos lag = now - lag_.complete_at().value_or(started_at_);
    counters_[StandbyCounter::kLagMs].set(static_cast<std::uint64_t>(lag / kMillisecond));
    counters_[StandbyCounter::kHasCaughtUp].set(lag_.complete_at().has_value());
  }
  if (now >= feed_.deadline()) feed_.send(now, effects);
  port_.send(now, effects);
  return handed_below_ != handed_before ? now : std::min(ask_at_, feed_.deadline());
}

/// The learner may have been sent to another instance, and values that waited for a busy replica
/// may have been overwritten. Both need a new stream.
void Follower::hand_over(Nanos now) {
  const std::uint64_t restarts = learner_.counters()[LearnerCounter::kRestarts].get();
  const bool has_restarted = std::exchange(learner_restarts_, restarts) != restarts;
  if (has_restarted || (handed_below_ < wanted_ && !values_.has(handed_below_))) {
    held_from_ = wanted_ = handed_below_ = learner_.delivered_below();
    is_streaming_ = false;
  }
  for (; values_.has(wanted_); ++wanted_) {
    moved_at_ = now;
    stalls_ = 0;
  }
  while (held_from_ < wanted_ && !values_.has(held_from_)) ++held_from_;
  const Instance end = std::min(wanted_, learner_.delivered_below() + kHandedAheadMax);
  for (; handed_below_ < end; ++handed_below_) {
    LogValue read{.wanted = {handed_below_}};
    if (find(read) != Lookup::kFound) return;
    if (!learner_.on_chosen(handed_below_, read.value, read.bytes, now)) return;
  }
}

/// A link repairs a loss within a few round trips. A new one needs several for a long value.
Nanos Follower::patience() const {
  return (100 * kMillisecond + 4 * round_trip_) << std::min(stalls_, 3U);
}

bool Follower::is_heard(const Source& source, Nanos now) const {
  return source.asked_at != kNever && now - source.asked_at < patience();
}

bool Follower::has_wanted(const Source& source, Nanos now) const {
  const bool is_stuck = source.held.below <= wanted_ && wanted_ < learner_.decided_below();
  return is_heard(source, now) && source.held.from <= wanted_ && (!is_stuck || source.is_acceptor);
}

void Follower::judge_answers(Nanos now) {
  std::array<Nanos, kAcceptorsMax> times{};
  std::size_t count = 0;
  Instance kept_from = kLatest;
  for (const Source& each : sources_) {
    if (!each.is_acceptor || each.asked_at == kNever) continue;
    times[count++] = each.asked_at;
    if (is_heard(each, now)) kept_from = std::min(kept_from, each.held.from);
  }
  const auto majority = static_cast<std::size_t>(port_.configuration().majority());
  learner_.set_cut_off(now - answered_at_ > kCutOffAfter);
  if (count < majority) return;
  std::ranges::sort(std::span(times).first(count), std::greater());
  answered_at_ = times[majority - 1];
  lag_.note(answered_at_, learner_.decided_below());
  // The values that it has received come first, since the learner is not behind the logs before.
  if (now - answered_at_ < patience() && learner_.delivered_below() == wanted_) {
    learner_.on_trimmed({raw(kept_from)});
  }
}

/// The nodes take turns. The coordinator and other standbys come in only when no other acceptor has
/// the next value, or when streams keep stalling.
void Follower::choose_source(Nanos now) {
  const bool has_room = handed_below_ == wanted_;
  if (wanted_ >= learner_.decided_below() || !has_room) moved_at_ = now;
  if (is_streaming_ && has_wanted(sources_[source_], now)) {
    const Source& source = sources_[source_];
    const bool is_late = source.held.below + kUndecidedMax < learner_.decided_below() &&
                         source.held.below <= wanted_;
    const bool returns = !source.is_acceptor && !learner_.is_cut_off() && stalls_ == 0 &&
                         wanted_ >= learner_.decided_below();
    if (now - moved_at_ < patience() && !is_late && !returns) return;
    stalls_ += returns ? 0 : 1;
  }
  const Configuration& members = port_.configuration();
  const auto coordinator = members.acceptor_index(coordinator_of(learner_.ballot()));
  is_streaming_ = false;
  for (std::size_t turn = 0; turn < 2 * sources_.size() && !is_streaming_; ++turn) {
    source_ = (source_ + 1) % sources_.size();
    const bool is_preferred = sources_[source_].is_acceptor && coordinator != source_;
    is_streaming_ = has_wanted(sources_[source_], now) &&
                    (is_preferred || stalls_ > 1 || turn >= sources_.size());
  }
  if (!is_streaming_) return;
  ++stream_;
  moved_at_ = now;
  counters_[StandbyCounter::kStreams].add();
}

/// Most of the ring keeps what was delivered, which the standby of another group may lack.
void Follower::ask(Nanos now, Effects& effects) {
  const std::uint64_t ahead =
      std::min(RecentValues::kBytes / 4 / (recent_bytes_ + 1), RecentValues::kInstances / 4);
  for (std::size_t i = 0; i < sources_.size(); ++i) {
    const Follow follow{static_cast<std::uint64_t>(now), raw(wanted_), raw(handed_below_ + ahead),
                        is_streaming_ && i == source_ ? stream_ : 0};
    effects.send_now(sources_[i].address, MessageType::kFollow, follow).is_datagram = true;
  }
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::StandbyCounter, "lag_ms", "has_caught_up", "streams");
