#include "statemachine/client/long_reply_fetcher.h"

#include <algorithm>
#include <cstring>
#include <utility>
#include "statemachine/batch/stream_reads.h"

namespace annulus::statemachine {

using consensus::ReplyFetch;

namespace {

/// Several replies are fetched at once, so that a reply of 2 MiB need not wait for one of 64.
constexpr std::uint32_t kFetchesAtOnce = 4;
/// A read whose reply the sink has no room for pins the replica's memory for so long.
constexpr Nanos kUnwantedReadKeptFor = kSecond;
/// A reply that the sink has no room for holds up the costly commands of others for only so long.
constexpr Nanos kUnwantedReplyChargedFor = 100 * kMillisecond;
/// How often the sink is asked again, or a batch is tried again.
constexpr Nanos kFetchRecheck = kMillisecond;
/// Each retry of a read costs the replica its execution, so they are spaced out.
constexpr Nanos kFetchRetryGap = 20 * kMillisecond;
/// A command whose replica falls silent has at least this time left to get another one's reply.
constexpr Nanos kRetryAfterSilenceWithin = 3 * kSecond;

}  // namespace

void LongReplyFetcher::add(PendingBatch& batch, std::uint32_t index, ReplyMerger::Command answer,
                           Nanos now) {
  PendingCommand& pending = batch.commands[index];
  const dataplane::Slice whole = sender_.unpacked(batch);
  const std::span<const std::byte> command =
      whole.bytes().subspan(pending.offset, command_bytes(pending.command_in(whole).header->bytes));
  std::vector<std::byte> bytes(whole.data(), whole.data() + sizeof(BatchHeader));
  bytes.insert(bytes.end(), command.begin(), command.end());
  Fetch& fetch = fetches_.emplace_back();
  // No ordered batch has sequence 0, and that of a batch of reads is never used again.
  const bool is_positioned = is_positioned_batch(batch.sequence);
  fetch.batch = {.sequence = is_positioned                              ? kPositionedBit
                             : consensus::Reader::reads(batch.sequence) ? batch.sequence
                                                                        : 0,
                 .unanswered = 1,
                 .stale = batch.stale,
                 .asked_again = batch.asked_again,
                 .from = batch.from,
                 .as_of = batch.as_of,
                 .bytes = dataplane::copy_to_heap(bytes),
                 .commands = {pending},
                 .position = batch.position};
  // From now on the fetch watches the deadline, which it extends while it makes progress.
  if (is_positioned && reads_.awaits(pending.read)) {
    reads_.at(pending.read.slot).command.deadline = kNever;
  }
  fetch.batch.commands[0].offset = sizeof(BatchHeader);
  pending.done = true;
  --batch.unanswered;

  for (const PartitionMap::Part& part : answer.parts) {
    if (part.status != kOfferedPart) continue;
    ReceivedOffer received;
    if (part.bytes.size() == sizeof received) {
      std::memcpy(static_cast<void*>(&received), part.bytes.data(), sizeof received);
    }
    fetch.offers.emplace_back(received.offer, received.replica, context_.options.epoch, now);
    fetch.bytes += received.offer.bytes;
  }
  fetch.answer = std::move(answer);
  fetch.since = now;
}

void LongReplyFetcher::on_chunk(const consensus::Received& in, Nanos now) {
  const auto& chunk = consensus::message<consensus::ReplyChunk>(in.frame);
  for (Fetch& fetch : fetches_) {
    for (ReplyFetch& offer : fetch.offers) {
      offer.on_chunk(in.from, chunk, in.frame.payload.bytes(), now);
    }
  }
}

Nanos LongReplyFetcher::poll(Nanos now) {
  std::uint32_t started = 0;
  std::uint64_t started_bytes = 0;
  for (const Fetch& fetch : fetches_) {
    started += fetch.is_started ? 1 : 0;
    started_bytes += fetch.is_started ? fetch.bytes : 0;
  }
  Nanos due = kNever;
  for (auto next = fetches_.begin(); next != fetches_.end();) {
    const auto at = next++;
    Fetch& fetch = *at;
    context_.reserve_effects(now);
    if (const ReadTicket read = fetch.batch.commands[0].read; read && !reads_.awaits(read)) {
      fail(fetch, CommandStatus::kOutcomeUnknown, now);
      fetches_.erase(at);
      due = now;
      continue;
    }
    const bool is_wanted =
        fetch.is_started ||
        context_.sink.has_room_for(fetch.batch.commands[0].tag, started_bytes + fetch.bytes);
    if (!is_wanted && now - fetch.since >= kUnwantedReplyChargedFor) {
      PendingCommand& pending = fetch.batch.commands[0];
      context_.admission.release_early(
          (pending.read ? reads_.at(pending.read.slot).command : pending).cost);
    }
    const bool may_start = !fetch.is_started && is_wanted && started < kFetchesAtOnce;
    if (may_start && !fetch.offers.empty()) {
      fetch.is_started = true;
      ++started;
      started_bytes += fetch.bytes;
      for (ReplyFetch& offer : fetch.offers) offer.start();
    }
    const bool has_ended =
        fetch.offers.empty() ? retry(fetch, may_start, now) : pull(fetch, is_wanted, now, due);
    if (has_ended || !fetch.is_started) due = std::min(due, now + kFetchRecheck);
    if (has_ended) fetches_.erase(at);
  }
  return due;
}

/// Returns true if the command has ended. Lowers `due` to when it is to be called again.
bool LongReplyFetcher::pull(Fetch& fetch, bool is_wanted, Nanos now, Nanos& due) {
  using State = ReplyFetch::State;
  PendingCommand& pending = fetch.batch.commands[0];
  const bool may_repeat = pending.sequence == 0 && !is_positioned_batch(fetch.batch.sequence);
  bool has_failed =
      !is_wanted && now >= (may_repeat ? fetch.since + kUnwantedReadKeptFor : pending.deadline);
  bool is_complete = true;
  for (ReplyFetch& offer : fetch.offers) {
    const State before = offer.state();
    due = std::min(
        due, offer.poll(now, context_.transport.link_state(offer.replica()), context_.effects));
    if (offer.state() == State::kSilent) {
      if (before != State::kSilent) give_up_offers_of(offer.replica());
      // Finding that out may have taken all of the command's time.
      if (!std::exchange(pending.is_extended, true)) {
        pending.deadline = std::max(pending.deadline, now + kRetryAfterSilenceWithin);
      }
    }
    has_failed |= offer.state() == State::kFailed || offer.state() == State::kSilent;
    is_complete &= offer.state() == State::kComplete;
  }
  if (!is_complete && !has_failed) return false;
  for (const ReplyFetch& offer : fetch.offers) offer.release(context_.effects);
  context_.send_effects(now);
  if (is_complete) {
    complete(fetch, now);
    return true;
  }
  fetch.offers.clear();
  fetch.answer.parts.clear();
  fetch.is_started = false;
  fetch.since = now;
  return false;
}

void LongReplyFetcher::fail(Fetch& fetch, CommandStatus status, Nanos now) {
  for (const ReplyFetch& offer : fetch.offers) offer.release(context_.effects);
  completions_.finish(fetch.batch, 0, status, {}, now);
  completions_.hand_over(now);
}

/// Only a few replies are pulled at a time, so the others would each find the silence much later.
void LongReplyFetcher::give_up_offers_of(const dataplane::Endpoint& replica) {
  for (Fetch& fetch : fetches_) {
    for (ReplyFetch& offer : fetch.offers) offer.on_silence(replica);
  }
}

void LongReplyFetcher::complete(Fetch& fetch, Nanos now) {
  auto offer = fetch.offers.begin();
  for (PartitionMap::Part& part : fetch.answer.parts) {
    if (part.status != kOfferedPart) continue;
    part.status = CommandStatus{offer->offer().status};
    part.bytes = (offer++)->take();
  }
  const PendingCommand& pending = fetch.batch.commands[0];
  const Command command = pending.command_in(fetch.batch.bytes);
  const PartitionMap::Part& first = fetch.answer.parts[0];
  const PartitionMap::Answer answer =
      fetch.answer.parts.size() == 1 ? PartitionMap::Answer{first.status, first.bytes}
                                     : context_.merger->merge(fetch.answer, command.header->service,
                                                              command.body, kLongReplyBytesMax);
  // A pipeline of long replies may take any time, as long as it makes progress.
  for (Fetch& other : fetches_) {
    PendingCommand& later = other.batch.commands[0];
    if (context_.name_of(later.stream) != context_.name_of(pending.stream)) continue;
    later.deadline = std::max(later.deadline, now + context_.options.deadline);
  }
  reads_.extend_deadlines(pending.stream, now + context_.options.deadline);
  context_.count(ClientCounter::kRepliesFetched);
  completions_.finish(fetch.batch, 0, answer.status, answer.bytes, now);
  completions_.hand_over(now);
  if (context_.merger != nullptr) context_.merger->release();
}

/// Returns true if the command has ended, or is in a batch again.
bool LongReplyFetcher::retry(Fetch& fetch, bool is_wanted, Nanos now) {
  PendingCommand& pending = fetch.batch.commands[0];
  if (now >= pending.deadline || is_positioned_batch(fetch.batch.sequence)) {
    fail(fetch, now >= pending.deadline ? CommandStatus::kOutcomeUnknown : kPositionLost, now);
    return true;
  }
  if (!is_wanted || now < std::max(fetch.since, retried_at_) + kFetchRetryGap) return false;
  if (!sender_.begin_retry(now)) return false;
  ReplyMerger::Command& answer = fetch.answer;
  if (answer.body != nullptr) {
    context_.merger->keep_body({sender_.builder().batch()->sequence, 0}, answer.service,
                               std::move(answer.body), answer.bytes);
  }
  retried_at_ = now;
  sender_.resubmit(fetch.batch, false, now);
  return true;
}

}  // namespace annulus::statemachine
