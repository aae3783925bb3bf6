#include "tools/cli/recorder/log_fetcher.h"

#include <poll.h>

#include <algorithm>

#include "consensus/membership/membership.h"

namespace annulus::tools {
namespace {

using consensus::Instance;
using consensus::MessageType;

/// Links repair lost packets, but a busy acceptor ignores a part of a pull.
constexpr Nanos kPullAgain = 200 * kMillisecond;
constexpr Nanos kSourceLateMax = kSecond;
constexpr Nanos kAcceptorsSilentMax = 3 * kSecond;
/// This bounds what an acceptor queues for a backup that freezes.
constexpr std::uint32_t kPulledBytesMax = 2U << 20U;
constexpr std::size_t kValuesPerPull = 32;

}  // namespace

LogFetcher::LogFetcher(const Options& options, consensus::Configuration members,
                       dataplane::Transport& links, RecorderClock& clock)
    : fingerprint_(options.fingerprint),
      members_(std::move(members)),
      links_(links),
      clock_(clock),
      buffers_(kWindow + 1, options.value_bytes_max),
      port_(links_, {.cluster = options.cluster, .epoch = options.epoch, .handshake = &handshake_},
            members_, options.value_bytes_max) {
  clock_.poll().on_configuration(members_);
}

void LogFetcher::continue_after(const recovery::ArchiveRecord& last) {
  next_ = last.instance + 1;
  last_.start(last.value);
  source_.reset();
}

void LogFetcher::wait() {
  if (!is_idle_) return;
  pollfd waiting{links_.wait_descriptor(), POLLIN, 0};
  ::poll(&waiting, 1, links_.flush(now_) < now_ + 10 * kMillisecond ? 1 : 10);
}

Status LogFetcher::step(const BackupStanding& standing) {
  is_idle_ = receive() == 0;
  clock_.update();
  clock_.poll().poll(now_, effects_);
  poll_.tick(standing, next_, now_, effects_);
  if (poll_.timed_below() <= wanted_) waiting_since_ = now_;
  if (!is_source_good()) choose_source();
  if (source_) pull();
  port_.send(now_, effects_);
  links_.flush(now_);
  for (consensus::Heard heard; handshake_.next(heard);) {
    const std::string why = to_string(heard, port_.identity().cluster);
    if (!why.empty()) refusal_ = dataplane::to_string(heard.from) + " " + why;
  }
  if (poll_.silence() < kAcceptorsSilentMax) return {};
  if (!refusal_.empty()) return Error{"the acceptor at " + refusal_};
  return Error{"no acceptor answers; see `cluster status`"};
}

std::size_t LogFetcher::receive() {
  const std::span<consensus::Received> burst = port_.receive(clock_.steady_now());
  // In this order, a pause of the process can only make a value seem later than it was.
  now_ = clock_.steady_now();
  for (const consensus::Received& in : burst) {
    clock_.poll().on_frame(in);
    if (in.type == MessageType::kValue) on_value(in);
    if (in.type == MessageType::kConfiguration) {
      consensus::Configuration heard = consensus::decode(in.frame.message, members_);
      if (heard.epoch > members_.epoch) members_ = std::move(heard);
      clock_.poll().on_configuration(members_);
    }
    if (in.type != MessageType::kBackupAnswer) continue;
    // The acceptor may know of a new level before this does.
    const std::uint64_t theirs = consensus::message<consensus::BackupAnswer>(in.frame).fingerprint;
    if (theirs == fingerprint_.with_memory || theirs == fingerprint_.without_memory) {
      poll_.on_answer(in, now_);
    } else {
      refusal_ = dataplane::to_string(in.from) +
                 " has other settings; use the file that the cluster runs with";
    }
  }
  consensus::Port::release(burst);
  return burst.size();
}

void LogFetcher::on_value(const consensus::Received& in) {
  const auto& m = consensus::message<consensus::ValueMessage>(in.frame);
  const Instance instance{m.instance.get()};
  if (!source_ || in.from != source_->from || in.frame.header->sender_epoch != source_->epoch ||
      m.chosen != 1 || instance < wanted_ || instance >= pulled_below_) {
    return;
  }
  pull_again_at_ = now_ + kPullAgain;
  waiting_since_ = now_;
  slot(instance).add(from_wire(m.value), from_wire(m.fragment), in.frame.payload,
                     in.frame.header->payload_hash, buffers_);
}

bool LogFetcher::has_next(const AcceptorPoll::Answer* answer) const {
  return answer != nullptr && answer->kept_from <= next_ && next_ <= answer->chosen_below;
}

bool LogFetcher::is_source_good() const {
  const AcceptorPoll::Answer* const answer = source_ ? poll_.answer_of(source_->from) : nullptr;
  if (!has_next(answer) || answer->epoch != source_->epoch) return false;
  const bool lags =
      answer->chosen_below == wanted_ && now_ - poll_.decided_at(wanted_, now_) > kSourceLateMax;
  return !lags && now_ - waiting_since_ < kSourceLateMax;
}

/// It begins with the last acceptor, which is the least likely to coordinate.
void LogFetcher::choose_source() {
  source_.reset();
  if (poll_.timed_below() == Instance{} || (poll_.is_starting() && !clock_.is_known())) return;
  const std::size_t count = members_.acceptors.size();
  for (std::size_t tried = 0; tried < count && !source_; ++tried) {
    const consensus::Member& acceptor = members_.acceptors[count - 1 - source_turn_++ % count];
    if (const auto* const answer = poll_.answer_of(acceptor.endpoint); has_next(answer)) {
      source_ = *answer;
    }
  }
  if (!source_) return;
  const bool can_compare = last_.value() != consensus::Value{} && source_->kept_from < next_;
  pulled_below_ = wanted_ = next_ - (can_compare ? 1 : 0);
  waiting_since_ = now_;
  for (consensus::Assembly& each : slots_) each.reset();
}

void LogFetcher::pull() {
  const std::uint32_t window = std::clamp(kPulledBytesMax / (recent_bytes_ + 1), 2U, kWindow);
  const bool repeats = now_ >= pull_again_at_;
  if (!repeats && pulled_below_ - wanted_ > window / 2) return;
  const Instance end = std::min(
      {wanted_ + window, poll_.answer_of(source_->from)->chosen_below, poll_.timed_below()});
  std::array<consensus::PullEntry, kValuesPerPull> entries{};
  for (Instance i = repeats ? wanted_ : pulled_below_; i < end;) {
    std::size_t count = 0;
    for (; i < end && count < entries.size(); ++i) {
      if (!slot(i).complete()) entries[count++] = {raw(i), slot(i).missing()};
    }
    if (count == 0) break;
    effects_.pull(source_->from, consensus::PullKind::kValue, {}, {entries.data(), count});
    pull_again_at_ = now_ + kPullAgain;
  }
  pulled_below_ = std::max(pulled_below_, end);
}

std::optional<recovery::ArchiveRecord> LogFetcher::next() {
  while (source_ && !has_other_history_ && slot(wanted_).complete()) {
    const Instance instance = std::exchange(wanted_, wanted_ + 1);
    has_other_history_ = instance < next_ && slot(instance).value() != last_.value();
    last_ = std::exchange(slot(instance), {});
    if (instance < next_) continue;
    ++next_;
    recent_bytes_ = std::max(last_.value().bytes, recent_bytes_ - recent_bytes_ / 16);
    return recovery::ArchiveRecord{.instance = instance,
                                   .time_us = clock_.calendar_us(poll_.decided_at(instance, now_)),
                                   .value = last_.value(),
                                   .bytes = last_.bytes().bytes(),
                                   .earliest_us = earliest_us(instance)};
  }
  return std::nullopt;
}

std::int64_t LogFetcher::earliest_us(Instance instance) const {
  using recovery::ArchiveRecord;
  if (!clock_.is_known()) return ArchiveRecord::kNoTime;
  const std::optional<Nanos> at = poll_.undecided_at(instance);
  return std::max(at ? clock_.calendar_us(*at) : 0, ArchiveRecord::kUnwitnessed);
}

std::optional<std::int64_t> LogFetcher::complete_at_us() const {
  const std::optional<Nanos> at = poll_.undecided_at(next_);
  if (!at || !is_following() || poll_.chosen_below() != next_) return std::nullopt;
  // An old time in the log would look like a clock that was set back.
  if ((now_ - *at) / kMicrosecond > recovery::kArchiveToleranceUs) return std::nullopt;
  return clock_.calendar_us(*at);
}

}  // namespace annulus::tools
