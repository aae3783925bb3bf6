#include "consensus/coordinator/submit_streams.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "dataplane/counter_names.h"

namespace annulus::consensus {

SubmitStreams::SubmitStreams(const SubmitOptions& options, dataplane::BufferPool& assembly_pool)
    : options_(options),
      pool_(assembly_pool),
      streams_(options.proposers_max),
      index_(options.proposers_max * 2),
      pending_(std::size_t{options.proposers_max} * options.window),
      ready_(options.proposers_max) {
  CHECK(std::has_single_bit(options.proposers_max) && options.proposers_max <= 32'768);
  CHECK(std::has_single_bit(options.window));
  ack_due_.reserve(options.proposers_max);
  forgotten_.reserve(options.proposers_max);
  for (std::uint32_t i = 0; i < streams_.size(); ++i) {
    streams_[i].pending_first = i * options.window;
  }
}

namespace {

std::size_t home(const ValueId& id, std::size_t size) {
  const std::uint64_t mixed = (id.epoch ^ raw(id.proposer)) * 0x9e3779b97f4a7c15ull;
  return (mixed >> 32) & (size - 1);
}

}  // namespace

SubmitStreams::Stream* SubmitStreams::find(const ValueId& id) {
  for (std::size_t at = home(id, index_.size()); index_[at] != 0;
       at = (at + 1) & (index_.size() - 1)) {
    Stream& stream = streams_[index_[at] - 1u];
    if (stream.key.epoch == id.epoch && stream.key.proposer == id.proposer) return &stream;
  }
  return nullptr;
}

SubmitStreams::Stream* SubmitStreams::open(const ValueId& id, std::uint64_t oldest,
                                           const Endpoint& from, Nanos now) {
  Stream* place = nullptr;
  for (Stream& stream : streams_) {
    if (!stream.used) {
      place = &stream;
      break;
    }
    if (!stream.queued && (place == nullptr || stream.active < place->active)) place = &stream;
  }
  if (place == nullptr) {
    counters_[SubmitCounter::kDropTooManyProposers].add();
    return nullptr;
  }
  const bool reclaimed = place->used;
  if (reclaimed) {
    // The longest silent proposer makes room: it went away, or will open a stream again.
    counters_[SubmitCounter::kProposersReclaimed].add();
    for (std::uint32_t i = 0; i < options_.window; ++i) pending(*place, i).assembly.reset();
  }
  place->used = true;
  place->key = id;
  place->endpoint = from;
  place->next = oldest;
  place->oldest = oldest;
  place->acked = oldest;
  place->probed_below = 0;
  place->active = now;
  if (reclaimed) {
    std::fill(index_.begin(), index_.end(), 0);
    for (const Stream& stream : streams_) {
      if (!stream.used || &stream == place) continue;
      std::size_t at = home(stream.key, index_.size());
      while (index_[at] != 0) at = (at + 1) & (index_.size() - 1);
      index_[at] = static_cast<std::uint16_t>(&stream - streams_.data() + 1);
    }
  }
  std::size_t at = home(id, index_.size());
  while (index_[at] != 0) at = (at + 1) & (index_.size() - 1);
  index_[at] = static_cast<std::uint16_t>(place - streams_.data() + 1);
  return place;
}

void SubmitStreams::want_ack(Stream& stream) {
  if (stream.ack_due) return;
  stream.ack_due = true;
  ack_due_.push_back(static_cast<std::uint16_t>(&stream - streams_.data()));
}

/// The proposer's stream, brought up to date; null if there is no room for another.
SubmitStreams::Stream* SubmitStreams::hear_from(const ValueId& id, std::uint64_t oldest,
                                                const Endpoint& from, Nanos now) {
  Stream* stream = find(id);
  if (stream == nullptr) stream = open(id, oldest, from, now);
  if (stream == nullptr) return nullptr;
  stream->active = now;
  stream->endpoint = from;
  stream->oldest = std::max(stream->oldest, oldest);
  // (A queued stream skips when its head, which front() may have shown, is popped.)
  if (!stream->queued) skip_to_oldest(*stream);
  return stream;
}

void SubmitStreams::on_probe(const Received& in, Nanos now) {
  const auto& m = message<SubmitProbe>(in.frame);
  Stream* stream = hear_from({NodeId{m.proposer.get()}, m.epoch, 0}, m.oldest, in.from, now);
  if (stream == nullptr) return;
  // An idle probe must not hide the question of a probe in the same burst.
  if (m.delivered_below != 0) stream->probed_below = m.delivered_below;
  want_ack(*stream);
}

void SubmitStreams::on_submit(const Received& in, Nanos now, std::int64_t arrived_us) {
  const auto& m = message<Submit>(in.frame);
  const Value value = from_wire(m.value);
  Stream* stream = hear_from(value.id, m.oldest, in.from, now);
  if (stream == nullptr) return;
  const std::uint64_t sequence = value.id.sequence;
  if (sequence < stream->next) {
    counters_[SubmitCounter::kDuplicates].add();
    want_ack(*stream);
    return;
  }
  if (sequence - stream->next >= options_.window) {
    counters_[SubmitCounter::kDropBeyondWindow].add();
    want_ack(*stream);
    return;
  }
  Pending& place = pending(*stream, sequence);
  if (!place.assembly.started()) {
    place.received = now;
    place.arrived_us = arrived_us;
    if (m.fragment.count > 1) counters_[SubmitCounter::kFragmentsWaited].add();
    if (sequence != stream->next) counters_[SubmitCounter::kGapsWaited].add();
  }
  const auto add = [&] {
    return place.assembly.add(value, from_wire(m.fragment), in.frame.payload,
                              in.frame.header->payload_hash, pool_);
  };
  AssemblyOutcome outcome = add();
  if (outcome == AssemblyOutcome::kNoMemory && sequence == stream->next && make_room(*stream)) {
    outcome = add();
  }
  if (outcome == AssemblyOutcome::kComplete) return enqueue_if_ready(*stream);
  if (outcome != AssemblyOutcome::kDuplicate) return count_drop(outcome, counters_);
  counters_[SubmitCounter::kDuplicates].add();
  want_ack(*stream);
}

/// What the proposer will never send again must not hold up what follows.
void SubmitStreams::skip_to_oldest(Stream& stream) {
  if (stream.oldest <= stream.next) return;
  const std::uint64_t skipped =
      std::min<std::uint64_t>(stream.oldest - stream.next, options_.window);
  for (std::uint64_t i = 0; i < skipped; ++i) pending(stream, stream.next + i).assembly.reset();
  stream.next = stream.oldest;
  enqueue_if_ready(stream);
}

std::uint64_t SubmitStreams::received_below(const Stream& stream) const {
  std::uint64_t below = stream.next;
  while (below < stream.next + options_.window && pending(stream, below).assembly.complete()) {
    ++below;
  }
  return below;
}

/// A value that is next in its stream needs memory. If values that wait for an earlier one held all
/// of it, nothing would ever be ordered again: one of those is given up. It was not acknowledged,
/// so it will be sent again.
bool SubmitStreams::make_room(Stream& needy) {
  if (give_up_one(needy)) return true;
  for (Stream& stream : streams_) {
    if (stream.used && give_up_one(stream)) return true;
  }
  return false;
}

bool SubmitStreams::give_up_one(Stream& stream) {
  // From the last one on; the first one missing keeps its fragments, as it may be complete soon.
  const std::uint64_t missing = received_below(stream);
  for (std::uint64_t i = stream.next + options_.window - 1; i > missing; --i) {
    Assembly& assembly = pending(stream, i).assembly;
    if (!assembly.copied()) continue;
    assembly.reset();
    counters_[SubmitCounter::kGivenUp].add();
    return true;
  }
  return false;
}

void SubmitStreams::enqueue_if_ready(Stream& stream) {
  if (stream.queued || !pending(stream, stream.next).assembly.complete()) return;
  stream.queued = true;
  ready_[(ready_head_ + ready_count_++) & (ready_.size() - 1)] =
      static_cast<std::uint16_t>(&stream - streams_.data());
}

const SubmitStreams::Ready* SubmitStreams::front() {
  if (front_.bytes) return &front_;
  if (ready_count_ == 0) return nullptr;
  Stream& stream = streams_[ready_[ready_head_]];
  Pending& place = pending(stream, stream.next);
  front_ = {place.assembly.value(), place.assembly.bytes(), place.received, place.arrived_us,
            stream.endpoint};
  return &front_;
}

SubmitStreams::Stream& SubmitStreams::dequeue() {
  Stream& stream = streams_[ready_[ready_head_]];
  ready_head_ = (ready_head_ + 1) & static_cast<std::uint32_t>(ready_.size() - 1);
  --ready_count_;
  stream.queued = false;
  front_.bytes.reset();
  return stream;
}

void SubmitStreams::defer() { skip_to_oldest(dequeue()); }

void SubmitStreams::resume_deferred() {
  for (Stream& stream : streams_) {
    if (stream.used) enqueue_if_ready(stream);
  }
}

void SubmitStreams::pop() {
  Stream& stream = dequeue();
  pending(stream, stream.next).assembly.reset();
  ++stream.next;
  counters_[SubmitCounter::kValues].add();
  // Credit must reach the proposer before it has used up its last: a quarter window ahead.
  if (stream.next - stream.acked >= options_.window / 4) want_ack(stream);
  skip_to_oldest(stream);
  enqueue_if_ready(stream);
}

void SubmitStreams::flush(Ballot ballot, Nanos, Effects& effects) {
  while (!ack_due_.empty() && effects.room() > 0) {
    Stream& stream = streams_[ack_due_.back()];
    ack_due_.pop_back();
    stream.ack_due = false;
    stream.acked = stream.next;
    counters_[SubmitCounter::kAcks].add();
    effects.send_now(
        stream.endpoint, MessageType::kSubmitAck,
        SubmitAck{stream.key.epoch, received_below(stream), stream.next + options_.window,
                  raw(ballot), stream.next, std::exchange(stream.probed_below, 0)});
  }
}

/// These are datagrams, because many of the proposers may have gone long ago.
void SubmitStreams::redirect(Ballot ballot, Effects& effects) {
  for (; !forgotten_.empty() && effects.room() > 0; forgotten_.pop_back()) {
    const SubmitAck ack{.epoch = forgotten_.back().epoch, .ballot = raw(ballot)};
    effects.send_now(forgotten_.back().endpoint, MessageType::kSubmitAck, ack).is_datagram = true;
  }
}

void SubmitStreams::clear() {
  forgotten_.clear();
  for (Stream& stream : streams_) {
    if (!stream.used) continue;
    forgotten_.push_back({stream.endpoint, stream.key.epoch});
    for (std::uint32_t i = 0; i < options_.window; ++i) pending(stream, i).assembly.reset();
    const std::uint32_t first = stream.pending_first;
    stream = Stream{};
    stream.pending_first = first;
  }
  std::fill(index_.begin(), index_.end(), 0);
  ack_due_.clear();
  ready_head_ = ready_count_ = 0;
  front_.bytes.reset();
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::SubmitCounter, "values", "duplicates", "fragments_waited", "gaps_waited",
              "acks", "drop_beyond_window", "given_up", "drop_no_memory", "drop_bad_content",
              "drop_mismatch", "drop_too_many_proposers", "proposers_reclaimed");
