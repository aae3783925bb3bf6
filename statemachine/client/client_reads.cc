// The client's reads that take no place in the order: batches of them go to one replica each.
//
// Commands of one stream see each other's effects as if all were ordered. So a read goes this way
// only while no ordered command of its stream waits for its answer; further ones follow it to the
// same replica; and a value with a command that comes after reads is proposed once these are
// answered.
//
// Reads that may be stale go the same way, in batches of their own. Each tells its replica as of
// which instance its stream has had answers, so that none shows an older state. While nothing can
// be ordered, the order is no way out for them: replicas are asked until one answers.
#include <algorithm>
#include <bit>
#include <utility>

#include "dataplane/defect.h"
#include "dataplane/hash.h"
#include "statemachine/client/client_impl.h"

namespace annulus::statemachine {

using consensus::Effects;
using consensus::Instance;
using consensus::Reader;

namespace {

constexpr std::uint32_t kBlockBytes = 1u << 20;
/// For the batches in flight, each of which may keep its block from being used again.
constexpr std::uint32_t kBlocks = 32;
/// When batches that nobody answered found no room in the order.
constexpr Nanos kOrderAgain = 100 * kMicrosecond;

}  // namespace

Client::Impl::ReadBatches::ReadBatches(const ClientOptions& options,
                                       const consensus::Configuration& configuration,
                                       const dataplane::Transport& transport)
    : reader({.partitions = options.partitions,
              .frame_bytes_max = transport.frame_bytes_max(),
              .answer_within = options.retransmit_after},
             configuration, &transport),
      arena(kBlocks, kBlockBytes),
      batches(Reader::kWindow),
      streams(std::max(options.streams, 1u)) {
  for (Batch& batch : batches) batch.reserve(options.batch_commands);
}

bool Client::Impl::goes_by_index(std::uint8_t flags, std::uint32_t stream, Nanos now) const {
  const bool stale = (flags & kStaleRead) == kStaleRead;
  return reads_ != nullptr && (flags & kReadOnly) != 0 &&
         (stale || options_.reads == Reads::kIndex) && reads_->stream(stream).ordered == 0 &&
         (reads_->reader.hopeful(now) || (stale && reads_->stale_served));
}

/// Sees to it that a batch of reads is being filled which has room for one of `bytes`, and goes
/// where others of its stream went that have no answer yet.
bool Client::Impl::make_read_room(std::uint32_t bytes, std::uint32_t stream, bool stale,
                                  Nanos now) {
  ReadBatches& reads = *reads_;
  const Stream& its = reads.stream(stream);
  const bool follows =
      its.by_index != 0 && its.last != reads.filling && reads.reader.holds(its.last);
  const std::uint16_t wanted = follows ? reads.reader.replica_of(its.last) : Reader::kNobody;
  if (reads.filling != 0) {
    const bool elsewhere = follows && reads.replica != Reader::kNobody && reads.replica != wanted;
    const Batch& batch = reads.at(reads.filling);
    if (elsewhere || batch.stale != stale || full(batch, reads.used, bytes)) send_read_batch(now);
  }
  if (reads.filling == 0) {
    if (reads.reader.in_use() >= std::min(options_.batches_in_flight, Reader::kWindow) ||
        (reads.arena.room() < options_.value_bytes_max && !reads.arena.next_block())) {
      return false;
    }
    reads.filling = reads.reader.begin();
    reads.at(reads.filling).begin(reads.filling);
    reads.at(reads.filling).stale = stale;
    reads.used = sizeof(BatchHeader);
    reads.fill_began = now;
    reads.replica = Reader::kNobody;
  }
  if (follows) reads.replica = wanted;
  return true;
}

void Client::Impl::note_submitted(std::uint32_t stream, bool by_index) {
  if (reads_ == nullptr) return;
  Stream& its = reads_->stream(stream);
  if (by_index) {
    ++its.by_index;
    its.last = reads_->filling;
  } else {
    ++its.ordered;
  }
}

void Client::Impl::note_ended(std::uint32_t stream, bool by_index) {
  if (reads_ == nullptr) return;
  Stream& its = reads_->stream(stream);
  --(by_index ? its.by_index : its.ordered);
}

/// The value being filled has got a command of the stream.
void Client::Impl::follow_reads(std::uint32_t stream) {
  if (reads_ == nullptr) return;
  const Stream& its = reads_->stream(stream);
  if (its.by_index != 0 && reads_->reader.holds(its.last)) {
    reads_->awaited |= Reader::place_bit(its.last);
  }
}

Nanos Client::Impl::send_reads(bool drained, Nanos now) {
  ReadBatches& reads = *reads_;
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
  Nanos due = drained ? reads.reader.poll(now, effects_) : now;
  if (reads.filling != 0) {
    const bool awaited = (reads.awaited & Reader::place_bit(reads.filling)) != 0;
    if (awaited || reads.reader.in_use() == 1 || now - reads.fill_began >= options_.batch_wait) {
      send_read_batch(now);
    } else {
      due = std::min(due, reads.fill_began + options_.batch_wait);
    }
  }
  const bool again = reads.reader.given_up() != 0 && ask_stale_again(now);
  if (reads.reader.given_up() != 0) order_given_up(now);
  return again || reads.reader.given_up() != 0 ? std::min(due, now + kOrderAgain) : due;
}

void Client::Impl::send_read_batch(Nanos now) {
  ReadBatches& reads = *reads_;
  Batch& batch = reads.at(std::exchange(reads.filling, 0));
  if (batch.left == 0) return drop_batch(batch);  // all passed their deadlines
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
  *reinterpret_cast<BatchHeader*>(reads.arena.at()) =
      batch_header(batch.sequence, batch.count, options_.partitions, kAnyReplica);
  reads.used = indexer_.append_index({reads.arena.at(), options_.value_bytes_max}, reads.used);
  batch.bytes = reads.arena.commit(reads.used);
  counters_[ClientCounter::kCommands].add(batch.count);
  counters_[ClientCounter::kReadsByIndex].add(batch.stale ? 0 : batch.count);
  if (batch.stale) batch.from = seen_by(batch);
  reads.reader.send({{options_.node, options_.epoch, batch.sequence},
                     dataplane::hash_bytes(batch.bytes.bytes()),
                     options_.partitions,
                     reads.used},
                    batch.bytes, reads.replica, now, effects_, batch.from);
}

/// What its answers must show at least: all that the streams of its commands have seen.
Instance Client::Impl::seen_by(const Batch& batch) const {
  Instance seen = consensus::kFirstInstance;
  for (std::uint32_t i = 0; i < batch.count && !DEFECT(kStaleForgetsSeen); ++i) {
    seen = std::max(seen, reads_->stream(batch.commands[i].stream).seen);
  }
  return seen;
}

/// Notes what the reply says of its place in the order.
void Client::Impl::note_as_of(Batch& batch, const consensus::Received& in) {
  if (in.type == consensus::MessageType::kStaleReply) {
    batch.as_of = Instance{consensus::message<consensus::StaleReply>(in.frame).instance.get()};
    if (reads_ != nullptr) reads_->stale_served = true;
    return;
  }
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  batch.as_of = message.fragment.count == 1 ? Instance{message.content_hash.get()} : Instance{};
}

/// A command of the stream is answered. Where it was not said as of when, the next read that may be
/// stale asks for the latest state, and learns it: unless it was asked again, for since then no
/// write of its stream waited for it.
void Client::Impl::note_seen(const Batch& batch, std::uint32_t stream) {
  if (reads_ == nullptr) return;
  counters_[ClientCounter::kStaleReads].add(batch.stale ? 1 : 0);
  Instance& seen = reads_->stream(stream).seen;
  if (batch.as_of == Instance{}) {
    seen = consensus::kLatest;
  } else if (batch.from == consensus::kLatest && seen == consensus::kLatest && !batch.asked_again) {
    seen = batch.as_of;
  } else {
    seen = std::max(seen, batch.as_of);
  }
}

/// Another replica each, or the same one anew. Returns whether any was sent. What was asked for
/// first may be answered yet, so never more than that: such an answer would pass for a newer one.
bool Client::Impl::ask_stale_again(Nanos now) {
  ReadBatches& reads = *reads_;
  bool any = false;
  for (std::uint64_t left = reads.reader.given_up(); left != 0; left &= left - 1) {
    Batch& batch = reads.batches[static_cast<std::size_t>(std::countr_zero(left))];
    if (!batch.stale) continue;
    if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
    batch.from = std::min(batch.from, seen_by(batch));
    batch.asked_again = true;
    reads.awaited &= ~Reader::place_bit(batch.sequence);
    any |= reads.reader.send_again(batch.sequence, batch.from, reads.stale_served, now, effects_);
  }
  return any;
}

/// What no replica answered in time takes a place in the order, as far as there is room. No value
/// waits for it any more.
void Client::Impl::order_given_up(Nanos now) {
  ReadBatches& reads = *reads_;
  reads.awaited &= ~reads.reader.given_up();
  for (std::uint64_t left = reads.reader.given_up(); left != 0; left &= left - 1) {
    if (used_ != 0) {
      if (!may_propose()) return;
      propose_batch(now);
    }
    if (!may_propose() || !begin_batch(batches_.size() / 2, now)) return;
    counters_[ClientCounter::kReadsReordered].add();
    reorder(reads.batches[static_cast<std::size_t>(std::countr_zero(left))], now);
  }
}

/// It was answered in full.
void Client::Impl::end_batch(Batch& batch, Nanos now) {
  batch.bytes.reset();
  if (!Reader::reads(batch.sequence)) return proposer_.on_replied(batch.sequence, now);
  reads_->awaited &= ~Reader::place_bit(batch.sequence);
  reads_->reader.on_answered(batch.sequence, now);
}

/// Nobody waits for it any more.
void Client::Impl::drop_batch(Batch& batch) {
  batch.bytes.reset();
  if (!Reader::reads(batch.sequence)) return proposer_.abandon(batch.sequence);
  if (batch.stale) reads_->stale_served = false;
  reads_->awaited &= ~Reader::place_bit(batch.sequence);
  reads_->reader.drop(batch.sequence);
}

}  // namespace annulus::statemachine
