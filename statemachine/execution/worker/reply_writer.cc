#include "statemachine/execution/worker/reply_writer.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "consensus/learner/local_replies.h"
#include "consensus/proposer/reader.h"
#include "consensus/wire/long_reply_messages.h"
#include "dataplane/hash.h"
#include "statemachine/batch/stream_reads.h"

namespace annulus::statemachine {

using consensus::kReplyStreamBytesMax;

namespace {

static_assert(kReplyStreamBytesMax == kReplyBytesMax + sizeof(ReplyEntry));
static_assert(consensus::kOfferBytesMax == kLongReplyBytesMax);

/// Each reply of a batch may be a stream behind a cost report, and one of the batch before may
/// still have been open.
constexpr std::uint32_t kStreamsPendingMax = 4 * kCommandsPerBatchMax;

/// A stream of several frames is hashed twice, and its client has to copy it. So a reply of this
/// size begins a new stream rather than a second frame.
constexpr std::uint32_t kUncutBytesLeast = 4'096;

std::uint32_t first_entry_bytes(std::span<const std::byte> entries) {
  return std::uint32_t{sizeof(ReplyEntry)} +
         padded(reinterpret_cast<const ReplyEntry*>(entries.data())->bytes);
}

/// The bytes of as many whole entries as fit into `room`.
std::uint32_t entries_within(std::span<const std::byte> entries, std::uint32_t room) {
  if (entries.size() <= room) return static_cast<std::uint32_t>(entries.size());
  std::uint32_t bytes = 0;
  while (bytes + first_entry_bytes(entries.subspan(bytes)) <= room) {
    bytes += first_entry_bytes(entries.subspan(bytes));
  }
  return bytes;
}

/// Such a read cannot be repeated, and its proxy has memory for the reply. Any ordered batch of a
/// divided cluster may carry some.
bool may_have_positioned_reads(const Recipient& recipient) {
  const std::uint64_t sequence = recipient.value.sequence;
  return is_positioned_batch(sequence) ||
         (recipient.partitions != 0 && !consensus::Reader::reads(sequence));
}

/// Returns a reference to `reply` that counts towards `total` for as long as anybody holds it.
dataplane::Slice counted(const dataplane::Slice& reply,
                         const std::shared_ptr<std::atomic<std::uint64_t>>& total) {
  struct Counted : dataplane::Buffer {
    dataplane::Slice reply;
    std::shared_ptr<std::atomic<std::uint64_t>> total;
  };
  auto* const buffer = new Counted;
  buffer->reply = reply;
  buffer->total = total;
  buffer->references.store(1, std::memory_order_relaxed);
  buffer->capacity = reply.size();
  buffer->data = buffer->reply.mutable_data();
  buffer->release = [](dataplane::Buffer* released) {
    const std::unique_ptr<Counted> own(static_cast<Counted*>(released));
    own->total->fetch_sub(own->capacity, std::memory_order_relaxed);
  };
  total->fetch_add(reply.size(), std::memory_order_relaxed);
  return dataplane::Slice::adopt(buffer, 0, reply.size());
}

}  // namespace

ReplyWriter::ReplyWriter(const ReplyWriterOptions& options, consensus::ReplyRings& rings,
                         std::uint32_t worker, WorkerCounters& counters)
    : replica_(options.replica),
      fragment_bytes_(consensus::fragment_bytes(options.frame_bytes_max)),
      rings_(rings),
      worker_(worker),
      out_(rings.ring(worker)),
      counters_(counters),
      arena_(options.blocks, options.block_bytes),
      offered_bytes_max_(options.offered_bytes_max) {
  CHECK(options.block_bytes >= kReplyStreamBytesMax && options.blocks >= 2);
  CHECK(consensus::cut(kReplyStreamBytesMax, fragment_bytes_, 0).count < 0xffff);
  pending_.reserve(kStreamsPendingMax);
}

void ReplyWriter::begin(const Recipient& recipient, std::uint64_t position) {
  end_stream();
  arena_.rewind_if_unused();
  position_ = position;
  recipient_ = recipient;
  stream_number_ = 0;
}

/// Makes room in the open stream or in a new one.
bool ReplyWriter::make_room(std::uint32_t bytes) {
  if (written_ + bytes <= std::min(arena_.room(), kReplyStreamBytesMax)) return true;
  end_stream();
  if (bytes <= arena_.room() || arena_.next_block()) return true;
  if (may_have_positioned_reads(recipient_)) {
    arena_.next_heap_block();
    return true;
  }
  counters_[WorkerCounter::kReplyDropNoBuffer].add();
  return false;
}

void ReplyWriter::add(std::uint32_t command, CommandStatus status, std::span<const std::byte> reply,
                      std::uint8_t partitions) {
  if (reply.size() > kReplyBytesMax) [[unlikely]] {
    const bool has_room = may_offer(reply.size());
    return offer(command, status, has_room ? dataplane::copy_to_heap(reply) : dataplane::Slice(),
                 partitions);
  }
  const auto bytes = static_cast<std::uint32_t>(reply.size());
  const std::uint32_t needed = std::uint32_t{sizeof(ReplyEntry)} + padded(bytes);
  if (needed >= kUncutBytesLeast && written_ + needed > fragment_bytes_) end_stream();
  if (!make_room(needed)) return;
  std::byte* const place = arena_.at() + written_;
  const ReplyEntry entry{static_cast<std::uint16_t>(command), static_cast<std::uint8_t>(status),
                         partitions, bytes};
  std::memcpy(place, &entry, sizeof entry);
  if (bytes != 0) {
    std::memset(place + needed - 8, 0, 8);
    std::memcpy(place + sizeof entry, reply.data(), bytes);
  }
  written_ += needed;
}

bool ReplyWriter::may_offer(std::size_t bytes) const {
  const std::uint64_t factor = may_have_positioned_reads(recipient_) ? 4 : 1;
  return offered_bytes_->load(std::memory_order_relaxed) + bytes <= factor * offered_bytes_max_;
}

void ReplyWriter::offer(std::uint32_t command, CommandStatus status, const dataplane::Slice& reply,
                        std::uint8_t partitions) {
  const bool is_kept = reply && may_offer(reply.size());
  counters_[is_kept ? WorkerCounter::kRepliesOffered : WorkerCounter::kReplyDropNoBuffer].add();
  const std::uint64_t ticket =
      is_kept ? dataplane::hash_bytes(reply.bytes(), recipient_.value.epoch) | 1U : 0;
  const consensus::ReplyOffer offered{
      ticket, reply.size(), fragment_bytes_, static_cast<std::uint8_t>(status), {}};
  end_stream();
  add(command, CommandStatus::kReplyDropped, std::as_bytes(std::span{&offered, 1}), partitions);
  const bool is_written = written_ != 0;
  end_stream();
  if (!is_written || !is_kept) return;
  Pending& pending = pending_[pending_first_ + pending_count_ - 1];
  pending.offered = counted(reply, offered_bytes_);
  pending.ticket = ticket;
}

bool ReplyWriter::confirm_query(const Recipient& recipient) {
  if (!flush() || out_.full()) return false;
  consensus::ReplyFrame frame{.to = recipient.to, .kind = consensus::ReplyFrame::Kind::kQueryDone};
  frame.message.value = consensus::to_wire(recipient.value);
  out_.push(std::move(frame));
  return true;
}

void ReplyWriter::add_entries(std::span<const std::byte> entries) {
  while (!entries.empty() && make_room(first_entry_bytes(entries))) {
    const std::uint32_t room = std::min(arena_.room(), kReplyStreamBytesMax) - written_;
    const std::uint32_t bytes = entries_within(entries, room);
    std::memcpy(arena_.at() + written_, entries.data(), bytes);
    written_ += bytes;
    entries = entries.subspan(bytes);
  }
}

void ReplyWriter::add_in_place(const dataplane::Slice& entries) {
  end_stream();
  for (std::uint32_t at = 0; at < entries.size();) {
    const std::uint32_t bytes = entries_within(entries.bytes().subspan(at), kReplyStreamBytesMax);
    queue(entries.part(at, bytes));
    at += bytes;
  }
}

void ReplyWriter::end_stream() {
  if (written_ != 0) queue(arena_.commit(std::exchange(written_, 0)));
}

void ReplyWriter::queue(dataplane::Slice stream) {
  const std::uint32_t place = pending_first_ + pending_count_++;
  CHECK(place < kStreamsPendingMax);
  Pending& pending = place < pending_.size() ? pending_[place] : pending_.emplace_back();
  consensus::Reply& message = pending.frame.message;
  message.value = consensus::to_wire(recipient_.value);
  message.stamp = consensus::ReplyStamp(recipient_.instance);
  message.replica = static_cast<std::uint16_t>(recipient_.partitions << 8U | replica_);
  message.stream = stream_number_++;
  message.bytes = stream.size();
  pending.frame.to = recipient_.to;
  pending.frame.stale = recipient_.stale ? recipient_.instance : consensus::Instance{};
  pending.frame.payload = std::move(stream);
  pending.position = position_;
  pending.next_fragment = 0;
  pending.ticket = 0;
  counters_[WorkerCounter::kReplyStreams].add();
}

bool ReplyWriter::push_pending() {
  for (; pending_count_ > 0; ++pending_first_, --pending_count_) {
    Pending& pending = pending_[pending_first_];
    if (push_to_local_client(pending) || push_fragments(pending)) continue;
    counters_[WorkerCounter::kReplyRingFull].add();
    return false;
  }
  pending_first_ = 0;
  return true;
}

/// The learner must have an offered reply before the client asks for it, and must send hints ahead
/// of the replies of their batch. So such streams go through the learner.
bool ReplyWriter::push_to_local_client(Pending& pending) {
  if (rings_.local() == nullptr || pending.ticket != 0 || pending.next_fragment != 0 ||
      rings_.hints().may_have_hints(pending.position)) {
    return false;
  }
  consensus::LocalReplies::Ring* const ring = rings_.local()->ring_for(pending.frame, worker_);
  if (ring == nullptr) return false;
  consensus::Reply& message = pending.frame.message;
  message.fragment = consensus::to_wire(consensus::Fragment{0, 1, message.bytes});
  rings_.timeline(worker_).on_sent(
      consensus::Timeline::key_of(message.value.epoch, message.value.sequence));
  ring->push(std::move(pending.frame));
  counters_[WorkerCounter::kReplyFrames].add();
  counters_[WorkerCounter::kLocalReplyStreams].add();
  return true;
}

bool ReplyWriter::push_fragments(Pending& pending) {
  if (pending.offered) [[unlikely]] {
    if (out_.full()) return false;
    consensus::ReplyFrame frame{.to = pending.frame.to,
                                .payload = std::move(pending.offered),
                                .kind = consensus::ReplyFrame::Kind::kOffered,
                                .ticket = pending.ticket};
    frame.message.fragment.bytes = fragment_bytes_;
    out_.push(std::move(frame));
  }
  const std::uint32_t bytes = pending.frame.message.bytes;
  const std::uint32_t count = consensus::cut(bytes, fragment_bytes_, 0).count;
  for (; pending.next_fragment < count; ++pending.next_fragment) {
    if (out_.full()) return false;
    if (pending.next_fragment == 0 && count > 1) {
      consensus::ReplyStamp& stamp = pending.frame.message.stamp;
      stamp = stamp.toggled(dataplane::hash_bytes(pending.frame.payload.bytes()));
    }
    const consensus::Fragment fragment =
        consensus::cut(bytes, fragment_bytes_, pending.next_fragment);
    const std::uint32_t offset = fragment.offset();
    consensus::ReplyFrame frame{
        .to = pending.frame.to,
        .message = pending.frame.message,
        .payload = count == 1 ? std::move(pending.frame.payload)
                              : pending.frame.payload.part(
                                    offset, std::min(fragment.bytes, bytes - offset)),
        .stale = pending.frame.stale};
    frame.message.fragment = consensus::to_wire(fragment);
    // The bytes are in this core's cache, and one learner sends for all workers.
    frame.payload_hash = dataplane::hash_bytes(frame.payload.bytes());
    out_.push(std::move(frame));
    counters_[WorkerCounter::kReplyFrames].add();
  }
  pending.frame.payload.reset();
  return true;
}

}  // namespace annulus::statemachine
