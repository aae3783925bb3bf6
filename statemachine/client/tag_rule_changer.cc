#include "statemachine/client/tag_rule_changer.h"

#include <algorithm>
#include <cstring>
#include <utility>

namespace annulus::statemachine {
namespace {

constexpr std::uint32_t kMoveChunksInFlight = 32;

}  // namespace

TagRuleChanger::TagRuleChanger(const ClientOptions& options,
                               const consensus::Configuration& configuration,
                               dataplane::Transport& transport)
    : step_timeout_(options.deadline),
      chunk_bytes_max_(whole_body_bytes_max(options.value_bytes_max) -
                       std::uint32_t{sizeof(KeyMoveStep)}),
      client_(options, configuration, transport, *this) {}

void TagRuleChanger::begin(TagRuleChange change, Nanos now) {
  CHECK(change.id != 0 && change.chunk_bytes != 0 && change.carried_bytes_max <= kCarriedBytesMax);
  change_ = std::move(change);
  change_.chunk_bytes = std::min(change_.chunk_bytes, chunk_bytes_max_);
  groups_.clear();
  carried_.clear();
  ending_.reset();
  give_up_at_ = now + step_timeout_;
  enter(TagRuleAction::kReplace,
        {{.number = change_.rules.version, .payload = change_.rules.bytes}});
}

dataplane::PollResult TagRuleChanger::poll(Nanos now, std::uint32_t budget) {
  dataplane::PollResult result = client_.poll(now, budget);
  if (ending_) return result;
  if (now >= give_up_at_) {
    ending_ = Ending{CommandStatus::kOutcomeUnknown};
  } else if (status_ != CommandStatus::kOk || answered_ == requests_.size()) {
    on_phase_ended();
    ++result.work;
  }
  while (!ending_ && submitted_ < requests_.size() && submit_next(now)) ++result.work;
  result.deadline = result.work != 0 ? now : std::min(result.deadline, now + kMillisecond);
  return result;
}

std::optional<SessionHandle> TagRuleChanger::ready_session(Nanos now) {
  if (session_) {
    const SessionState state = client_.session_state(*session_);
    if (state == SessionState::kReady) return session_;
    if (state == SessionState::kOpening) return std::nullopt;
    if (state == SessionState::kRefused) ending_ = Ending{CommandStatus::kSessionsFull};
    client_.close_session(*session_, now);
    session_.reset();
  } else if (const Result<SessionHandle> opened = client_.open_session(kMoveChunksInFlight)) {
    session_ = *opened;
  }
  return std::nullopt;
}

bool TagRuleChanger::submit_next(Nanos now) {
  const Request& request = requests_[submitted_];
  const KeyMoveStep step{{.action = phase_, .number = static_cast<std::uint16_t>(request.number)},
                         change_.id,
                         request.offset,
                         request.amount};
  const std::size_t head_bytes = phase_ == TagRuleAction::kReplace ? sizeof step.head : sizeof step;
  const auto bytes = static_cast<std::uint32_t>(head_bytes + request.payload.size());
  std::span<std::byte> body;
  const std::optional<SessionHandle> session = ready_session(now);
  if (!session || client_.submit(*session, kSystemService, 0, bytes, first_tag_ + submitted_, now,
                                 body) != SubmitOutcome::kAccepted) {
    return false;
  }
  std::memcpy(body.data(), &step, head_bytes);
  std::ranges::copy(request.payload, body.subspan(head_bytes).begin());
  ++submitted_;
  return true;
}

void TagRuleChanger::on_completions(std::span<const Completion> completions, Nanos now) {
  for (const Completion& completion : completions) {
    if (completion.tag < first_tag_ || status_ != CommandStatus::kOk) continue;
    give_up_at_ = now + step_timeout_;
    ++answered_;
    const std::span<std::byte> reply = requests_[completion.tag - first_tag_].reply;
    if (completion.status != CommandStatus::kOk) {
      status_ = completion.status;
    } else if (completion.reply.size() != reply.size()) {
      status_ = CommandStatus::kReplyDropped;
    } else {
      std::ranges::copy(completion.reply, reply.begin());
    }
  }
}

void TagRuleChanger::enter(TagRuleAction phase, std::vector<Request> requests) {
  phase_ = phase;
  first_tag_ += requests_.size();
  requests_ = std::move(requests);
  submitted_ = answered_ = 0;
  status_ = CommandStatus::kOk;
}

void TagRuleChanger::on_phase_ended() {
  using enum TagRuleAction;
  if (phase_ == kCancel) {
    ending_ = cancelled_for_;
  } else if (phase_ == kReplace && status_ == CommandStatus::kOtherPartition) {
    enter(kFence, {{.number = change_.rules.version,
                    .amount = change_.fence_timeout_ms,
                    .payload = change_.rules.bytes}});
  } else if (phase_ == kReplace || phase_ == kCommit) {
    ending_ = Ending{status_, carried_.size()};
  } else if (status_ != CommandStatus::kOk) {
    cancel({status_});
  } else if (phase_ == kRead) {
    enter(kCarry, chunks_to_carry());
  } else if (phase_ == kCarry) {
    enter(kCommit, {{.offset = static_cast<std::uint32_t>(carried_.size())}});
  } else if (groups_.empty() || groups_.back().summary.slice_next < consensus::kSlices) {
    summarize_next_group();
  } else if (const std::optional<Ending> obstacle = find_obstacle()) {
    cancel(*obstacle);
  } else {
    enter(kRead, chunks_to_read());
  }
}

void TagRuleChanger::summarize_next_group() {
  const auto slice =
      static_cast<std::uint32_t>(groups_.empty() ? 0 : groups_.back().summary.slice_next.get());
  Group& group = groups_.emplace_back(Group{slice});
  enter(TagRuleAction::kSummarize,
        {{.number = slice, .reply = std::as_writable_bytes(std::span{&group.summary, 1})}});
}

std::uint64_t TagRuleChanger::leaving_bytes() const {
  std::uint64_t bytes = 0;
  for (const Group& group : groups_) bytes += group.summary.bytes;
  return bytes;
}

std::optional<TagRuleChanger::Ending> TagRuleChanger::find_obstacle() const {
  for (const Group& taker : groups_) {
    const auto end = std::min<std::uint64_t>(taker.summary.slice_next, consensus::kSlices);
    std::uint64_t needed = 0;
    for (std::uint32_t slice = taker.first_slice; slice < end; ++slice) {
      for (const Group& giver : groups_) needed += giver.summary.weights[slice];
    }
    if (needed > taker.summary.room) {
      return Ending{CommandStatus::kNoSpace, needed - taker.summary.room, taker.first_slice};
    }
  }
  if (leaving_bytes() <= change_.carried_bytes_max) return std::nullopt;
  return Ending{CommandStatus::kTooLarge, leaving_bytes()};
}

std::vector<TagRuleChanger::Request> TagRuleChanger::chunks_to_read() {
  carried_.resize(leaving_bytes());
  std::vector<Request> chunks;
  std::span<std::byte> rest = carried_;
  for (const Group& group : groups_) {
    const auto end = static_cast<std::uint32_t>(group.summary.bytes.get());
    for (std::uint32_t offset = 0; offset < end; offset += change_.chunk_bytes) {
      const std::uint32_t bytes = std::min(change_.chunk_bytes, end - offset);
      chunks.push_back({group.first_slice, offset, bytes, {}, rest.first(bytes)});
      rest = rest.subspan(bytes);
    }
  }
  return chunks;
}

std::vector<TagRuleChanger::Request> TagRuleChanger::chunks_to_carry() const {
  std::vector<Request> chunks;
  const auto end = static_cast<std::uint32_t>(carried_.size());
  for (std::uint32_t offset = 0; offset < end; offset += change_.chunk_bytes) {
    const std::uint32_t bytes = std::min(change_.chunk_bytes, end - offset);
    chunks.push_back({.offset = offset, .payload = std::span{carried_}.subspan(offset, bytes)});
  }
  return chunks;
}

void TagRuleChanger::cancel(const Ending& reason) {
  cancelled_for_ = reason;
  enter(TagRuleAction::kCancel, {Request{}});
}

}  // namespace annulus::statemachine
