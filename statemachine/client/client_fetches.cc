// The client's long replies. A command that is answered with an offer leaves its batch, so that
// later batches need not wait for it. Its reply is then fetched; if that fails, the command is
// ordered again, like one that nobody has answered.
#include <algorithm>
#include <cstring>
#include <utility>

#include "statemachine/client/client_impl.h"

namespace annulus::statemachine {

using consensus::Effects;
using consensus::ReplyFetch;

namespace {

/// Several, so that a reply of 2 MiB need not wait for one of 64.
constexpr std::uint32_t kFetchesAtOnce = 4;
/// A read whose reply the sink has no room for pins the replica's memory for so long.
constexpr Nanos kUnwantedReadKeptFor = kSecond;
/// How often the sink is asked again, or a batch is tried again.
constexpr Nanos kFetchRecheck = kMillisecond;
/// Each retry of a read costs the replica its execution, so they are spaced out.
constexpr Nanos kFetchRetryGap = 20 * kMillisecond;
/// A command whose replica falls silent has at least this time left to get another one's reply.
constexpr Nanos kRetryAfterSilenceWithin = 3 * kSecond;

/// What a part with kOfferedPart holds.
struct ReceivedOffer {
  consensus::ReplyOffer offer{};
  dataplane::Endpoint replica;
};

}  // namespace

void Client::Impl::on_offer(const consensus::Received& in, bool is_awaited, Nanos now) {
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  const std::span<const std::byte> stream = in.frame.payload.bytes();
  ReplyEntry entry = *reinterpret_cast<const ReplyEntry*>(stream.data());
  entry.status = consensus::kOfferStatus;
  const ReceivedOffer received{
      *reinterpret_cast<const consensus::ReplyOffer*>(stream.data() + sizeof entry), in.from};
  const std::span<const std::byte> bytes = std::as_bytes(std::span{&received, 1});
  const std::uint64_t sequence = message.value.sequence;
  Batch* const batch = !is_awaited                          ? nullptr
                       : consensus::Reader::reads(sequence) ? &reads_->at(sequence)
                                                            : &at(sequence);
  bool is_taken = batch != nullptr && entry.command < batch->count &&
                  !batch->commands[entry.command].done &&
                  batch->commands[entry.command].kind == Kind::kCommand && !is_of_others(entry);
  if (is_taken && merger_ != nullptr) {
    is_taken =
        gather(*batch, entry, bytes, message.partitions(), executed_for(message, stream), now);
  } else if (is_taken) {
    ReplyMerger::Command answer;
    answer.parts.push_back({options_.partitions, kOfferedPart, {bytes.begin(), bytes.end()}});
    begin_fetch(*batch, entry.command, std::move(answer), now);
  }
  if (!is_taken) {
    counters_[ClientCounter::kReplyDropUnwanted].add();
    ReplyFetch(received.offer, in.from, options_.epoch, now).release(effects_);
  } else if (batch->left == 0) {
    end_batch(*batch, now);
  }
}

void Client::Impl::begin_fetch(Batch& batch, std::uint32_t index, ReplyMerger::Command answer,
                               Nanos now) {
  Fetch& fetch = fetches_.emplace_back();
  Batch& own = fetch.batch;
  // No value has sequence 0, and that of a batch of reads is never used again.
  own.begin(consensus::Reader::reads(batch.sequence) ? batch.sequence : 0);
  own.count = own.left = 1;
  own.stale = batch.stale;
  own.from = batch.from;
  own.as_of = batch.as_of;
  own.asked_again = batch.asked_again;
  own.commands.push_back(batch.commands[index]);
  const dataplane::Slice whole = unpacked(batch);
  const std::byte* const command = whole.data() + batch.offsets[index];
  std::vector<std::byte> bytes(whole.data(), whole.data() + sizeof(BatchHeader));
  bytes.insert(bytes.end(), command,
               command + command_bytes(reinterpret_cast<const CommandHeader*>(command)->bytes));
  own.bytes = dataplane::copy_to_heap(bytes);
  batch.commands[index].done = true;
  --batch.left;

  for (const PartitionMap::Part& part : answer.parts) {
    if (part.status != kOfferedPart) continue;
    ReceivedOffer received;
    if (part.bytes.size() == sizeof received) {
      std::memcpy(static_cast<void*>(&received), part.bytes.data(), sizeof received);
    }
    fetch.offers.emplace_back(received.offer, received.replica, options_.epoch, now);
    fetch.bytes += received.offer.bytes;
  }
  fetch.answer = std::move(answer);
  fetch.since = now;
}

void Client::Impl::on_chunk(const consensus::Received& in, Nanos now) {
  const auto& chunk = consensus::message<consensus::ReplyChunk>(in.frame);
  for (Fetch& fetch : fetches_) {
    for (ReplyFetch& offer : fetch.offers) {
      offer.on_chunk(in.from, chunk, in.frame.payload.bytes(), now);
    }
  }
}

/// Returns when to be called again.
Nanos Client::Impl::advance_fetches(Nanos now) {
  std::uint32_t started = 0;
  std::uint64_t started_bytes = 0;
  for (const Fetch& fetch : fetches_) {
    started += fetch.is_started ? 1 : 0;
    started_bytes += fetch.is_started ? fetch.bytes : 0;
  }
  Nanos due = kNever;
  for (auto next = fetches_.begin(); next != fetches_.end();) {
    const auto here = next++;
    Fetch& fetch = *here;
    if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
    const bool is_wanted = fetch.is_started || sink_.has_room_for(fetch.batch.commands[0].tag,
                                                                  started_bytes + fetch.bytes);
    const bool may_start = !fetch.is_started && is_wanted && started < kFetchesAtOnce;
    if (may_start && !fetch.offers.empty()) {
      fetch.is_started = true;
      ++started;
      started_bytes += fetch.bytes;
      for (ReplyFetch& offer : fetch.offers) offer.start();
    }
    const bool has_ended = fetch.offers.empty() ? retry_fetch(fetch, may_start, now)
                                                : pull(fetch, is_wanted, now, due);
    if (has_ended || !fetch.is_started) due = std::min(due, now + kFetchRecheck);
    if (has_ended) fetches_.erase(here);
  }
  return due;
}

/// Returns true if the command has ended. Lowers `due` to when it is to be called again.
bool Client::Impl::pull(Fetch& fetch, bool is_wanted, Nanos now, Nanos& due) {
  using State = ReplyFetch::State;
  Pending& pending = fetch.batch.commands[0];
  const bool is_read = pending.sequence == 0;
  bool has_failed =
      !is_wanted && now >= (is_read ? fetch.since + kUnwantedReadKeptFor : pending.deadline);
  bool is_complete = true;
  for (ReplyFetch& offer : fetch.offers) {
    const State before = offer.state();
    due = std::min(due, offer.poll(now, transport_.link_state(offer.replica()), effects_));
    if (offer.state() == State::kSilent) {
      if (before != State::kSilent) give_up_offers_of(offer.replica());
      // Finding that out may have taken all of the command's time.
      if (!std::exchange(pending.spared, true)) {
        pending.deadline = std::max(pending.deadline, now + kRetryAfterSilenceWithin);
      }
    }
    has_failed |= offer.state() == State::kFailed || offer.state() == State::kSilent;
    is_complete &= offer.state() == State::kComplete;
  }
  if (!is_complete && !has_failed) return false;
  for (const ReplyFetch& offer : fetch.offers) offer.release(effects_);
  port_.send(now, effects_);
  if (is_complete) {
    complete_fetch(fetch, now);
    return true;
  }
  fetch.offers.clear();
  fetch.answer.parts.clear();
  fetch.is_started = false;
  fetch.since = now;
  return false;
}

/// Only a few replies are pulled at a time, so the others would each find the silence much later.
void Client::Impl::give_up_offers_of(const dataplane::Endpoint& replica) {
  for (Fetch& fetch : fetches_) {
    for (ReplyFetch& offer : fetch.offers) offer.on_silence(replica);
  }
}

void Client::Impl::complete_fetch(Fetch& fetch, Nanos now) {
  auto offer = fetch.offers.begin();
  for (PartitionMap::Part& part : fetch.answer.parts) {
    if (part.status != kOfferedPart) continue;
    part.status = CommandStatus{offer->offer().status};
    part.bytes = (offer++)->take();
  }
  const std::byte* const command = fetch.batch.bytes.data() + sizeof(BatchHeader);
  const auto& header = *reinterpret_cast<const CommandHeader*>(command);
  const PartitionMap::Part& first = fetch.answer.parts[0];
  const PartitionMap::Answer answer =
      merger_ == nullptr
          ? PartitionMap::Answer{first.status, first.bytes}
          : merger_->merge(fetch.answer, header.service, {command + sizeof header, header.bytes},
                           kLongReplyBytesMax);
  Pending& pending = fetch.batch.commands[0];
  // A pipeline of long replies may take any time, as long as it makes progress.
  for (Fetch& other : fetches_) {
    Pending& later = other.batch.commands[0];
    if (later.stream != pending.stream) continue;
    later.deadline = std::max(later.deadline, now + options_.deadline);
  }
  counters_[ClientCounter::kRepliesFetched].add();
  finish(fetch.batch, pending, answer.status, answer.bytes, now);
  hand_over(now);
  if (merger_ != nullptr) merger_->release();
}

/// Returns true if the command has ended, or is in a batch again.
bool Client::Impl::retry_fetch(Fetch& fetch, bool is_wanted, Nanos now) {
  Pending& pending = fetch.batch.commands[0];
  if (now >= pending.deadline) {
    finish(fetch.batch, pending, CommandStatus::kOutcomeUnknown, {}, now);
    hand_over(now);
    return true;
  }
  if (!is_wanted || now < std::max(fetch.since, fetch_retried_at_) + kFetchRetryGap) return false;
  if (used_ != 0 && may_propose()) propose_batch(now);
  if (used_ != 0 || !may_propose() || !begin_batch(batches_.size() / 2, now)) return false;
  ReplyMerger::Command& answer = fetch.answer;
  if (answer.body != nullptr) {
    merger_->keep_body({filling().sequence, 0}, answer.service, std::move(answer.body),
                       answer.bytes);
  }
  fetch_retried_at_ = now;
  counters_[ClientCounter::kFetchesRetried].add();
  fetch.batch.deadline = pending.deadline;
  next_deadline_ = std::min(next_deadline_, pending.deadline);
  copy_unanswered(fetch.batch, now);
  propose_batch(now);
  return true;
}

}  // namespace annulus::statemachine
