#include "statemachine/client/positioned_batches.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "consensus/membership/partitions.h"
#include "statemachine/batch/router.h"
#include "statemachine/batch/stream_reads.h"

namespace annulus::statemachine {
namespace {

using LocalState = consensus::LocalReads::State;

/// The rest of the ring to the replica stays free for batches that are ordered again.
constexpr std::uint32_t kCopiesMax = 256;
constexpr Nanos kCheckCopiesEvery = 10 * kMillisecond;
/// The replica is late if it has not answered a read this long after others have answered its
/// write.
constexpr Nanos kPositionLateAfter = 200 * kMillisecond;
/// A replica that is current after so long has skipped the batch, or its answer was lost. It may
/// have been closed too briefly for the client to see that.
constexpr Nanos kPositionLostAfter = 5 * kSecond;
/// After a carried read was late, all replicas answer for this long.
constexpr Nanos kDoubtRepliersFor = 30 * kSecond;

}  // namespace

PositionedBatches::PositionedBatches(ClientContext& context, ReadQueues& queues)
    : context_(context), queues_(queues) {
  if (context.options.client_server) return;
  for (consensus::LocalReads* const reads : context.options.local_replicas) {
    auto* const channel = reads->connect(context.transport.endpoint());
    if (channel != nullptr) replicas_.push_back({reads, channel});
  }
}

const PositionedBatches::Replica* PositionedBatches::choose_replica() {
  const consensus::Configuration& members = context_.configuration;
  const consensus::PartitionMask wanted = context_.required_partitions();
  has_room_ = context_.groups.carries_reads() && copies_.size() < kCopiesMax;
  current_partitions_ = {};
  for (Replica& replica : replicas_) {
    if (replica.reads->state() != LocalState::kCurrent) continue;
    const auto member = std::ranges::find_if(members.learners, [&](const auto& each) {
      return each.id != consensus::kNoNode && each.endpoint == replica.reads->replica() &&
             contains(each.partitions, wanted) &&
             contains(members.merge.outcome_for(each.partitions), wanted);
    });
    if (member == members.learners.end()) continue;
    replica.index = static_cast<std::uint16_t>(member - members.learners.begin());
    current_partitions_ = served_by(members, replica.index);
    // A read would lose its position if its key left the replica before the batch is executed.
    const bool has_all_keys = !context_.groups.is_divided() && !context_.groups.is_changing();
    has_room_ |= context_.options.reads == Reads::kIndex && has_all_keys && !is_replica_late_ &&
                 copies_.size() < kCopiesMax && replica.channel->positioned.size() < kCopiesMax;
    return chosen_ = &replica;
  }
  return nullptr;
}

std::optional<std::uint16_t> PositionedBatches::local_replier(
    consensus::PartitionMask group) const {
  if (!intersects(current_partitions_, group)) return {};
  return chosen_->index;
}

void PositionedBatches::hand_over(PendingBatch& batch, const dataplane::Slice& bytes) {
  CHECK(chosen_ != nullptr && !batch.carries_reads);
  const PendingBatch& copy = make_copy(batch, bytes);
  copies_.back().replica = chosen_;
  const consensus::ValueId id{context_.options.node, context_.options.epoch, batch.sequence};
  chosen_->channel->positioned.push({{.id = id}, copy.bytes});
}

/// An index keeps replicas from checking the position of each read. They use it only if the writes
/// of each session are the next ones, and every read has a write of its session beside it.
dataplane::Slice PositionedBatches::carry(PendingBatch& batch, BatchPacker* packer,
                                          consensus::Value& value) {
  dataplane::Slice bytes = make_copy(batch, batch.bytes).bytes;
  CHECK(batch.carries_reads && used_ <= context_.options.value_bytes_max);
  if (packer != nullptr) {
    const std::uint32_t packed = packer->pack({memory_.data(), used_});
    if (packed != used_) bytes = dataplane::copy_to_heap({memory_.data(), packed});
    context_.count(ClientCounter::kBytesSaved, used_ - packed);
  }
  value.bytes = bytes.size();
  value.content_hash = dataplane::hash_bytes(bytes.bytes());
  return bytes;
}

/// It leaves the bytes of the copy in memory_ too.
PendingBatch& PositionedBatches::make_copy(PendingBatch& batch, const dataplane::Slice& bytes) {
  CHECK(copies_.empty() || copies_.back().batch.sequence < (batch.sequence | kPositionedBit));
  memory_.resize(context_.options.value_bytes_max + kReadBytesMax +
                 index_bytes(kCommandsPerBatchMax, kCommandsPerBatchMax));
  const auto order = [](const PositionedRead& read) { return 2 * read.write + read.is_after; };
  if (!std::ranges::is_sorted(batch.positioned, {}, order)) {
    std::ranges::stable_sort(batch.positioned, {}, order);
  }
  PendingBatch& copy = copies_.emplace_back().batch;
  copy.sequence = batch.sequence | kPositionedBit;
  copy.carries_reads = batch.carries_reads;
  copy.repliers = batch.repliers;
  copy.tag_rules_version = batch.tag_rules_version;
  copy.commands.reserve(batch.count() + batch.positioned.size());
  used_ = sizeof(BatchHeader);
  auto read = batch.positioned.begin();
  for (std::uint32_t i = 0; i < batch.count(); ++i) {
    const Command write = batch.commands[i].command_in(bytes);
    const auto is_next = [&] { return read != batch.positioned.end() && read->write == i; };
    while (is_next() && !read->is_after) append_read(copy, *read++, *write.header);
    append(copy, *write.header, write.body, {.tag = i, .done = true});
    while (is_next()) append_read(copy, *read++, *write.header);
  }
  CHECK(read == batch.positioned.end() && copy.count() <= kCommandsPerBatchMax);

  auto& header = *reinterpret_cast<BatchHeader*>(memory_.data());
  std::memcpy(&header, bytes.data(), sizeof header);
  header.count = static_cast<std::uint16_t>(copy.count());
  // The replica must admit the writes in the same way as those that have only the original.
  if (header.version == kIndexedBatchVersion) {
    header.version = kBatchVersion;
    used_ = context_.indexer.append_index(memory_, used_, context_.groups.layout_for_index());
    CHECK(header.version == kIndexedBatchVersion || copy.carries_reads);
  }
  copy.bytes = dataplane::copy_to_heap({memory_.data(), used_});
  context_.count(ClientCounter::kCommands, copy.unanswered);
  context_.count(ClientCounter::kReadsPositioned, copy.unanswered);
  if (copy.carries_reads) context_.count(ClientCounter::kReadsCarried, copy.unanswered);
  return copy;
}

inline void PositionedBatches::append(PendingBatch& copy, const CommandHeader& header,
                                      std::span<const std::byte> body,
                                      const PendingCommand& command) {
  std::byte* const place = &memory_[used_];
  copy.commands.emplace_back(command).offset = used_;
  used_ += command_bytes(header.bytes);
  DCHECK(used_ <= memory_.size());
  std::memset(&memory_[used_ - 8], 0, 8);
  std::memcpy(place, &header, sizeof header);
  std::ranges::copy(body, place + sizeof header);
}

void PositionedBatches::append_read(PendingBatch& copy, const PositionedRead& place,
                                    const CommandHeader& write) {
  if (!queues_.awaits(place.read)) return;
  ReadQueues::Read& read = queues_.at(place.read.slot);
  read.last_copy = copy.sequence;
  DCHECK(read.state == ReadQueues::State::kPositioned && !is_read(write));
  const bool follows_nothing = !place.is_after && write.acked_distance == 0;
  // With the grant of its write, the read cannot make one replica treat the batch differently.
  const std::uint64_t next_write = write_name(write).sequence + (place.is_after ? 1 : 0);
  const CommandHeader header{.session = write.session,
                             .sequence = with_grant(next_write, grant_of(write)),
                             .bytes = read.bytes,
                             .acked_distance = follows_nothing ? kAtOrBeforePosition : kAtPosition,
                             .service = read.service,
                             .flags = kReadOnly};
  append(copy, header, read.body(), read.command);
  ++copy.unanswered;
}

PendingBatch* PositionedBatches::find(std::uint64_t sequence) {
  const auto found = std::ranges::lower_bound(copies_, sequence, {},
                                              [](const Copy& copy) { return copy.batch.sequence; });
  return found != copies_.end() && found->batch.sequence == sequence ? &found->batch : nullptr;
}

PendingBatch* PositionedBatches::find_carrier(std::uint64_t sequence) {
  PendingBatch* const copy = copies_.empty() ? nullptr : find(sequence | kPositionedBit);
  return copy != nullptr && copy->carries_reads ? copy : nullptr;
}

Nanos PositionedBatches::poll(const consensus::Proposer& proposer, Nanos now,
                              std::vector<ReadTicket>& lost) {
  const auto has_writes = [&](const Copy& copy) {
    return proposer.outstanding(copy.batch.sequence & ~kPositionedBit);
  };
  const auto has_ended = [&](const Copy& copy) {
    return copy.batch.unanswered == 0 && !has_writes(copy);
  };
  while (!copies_.empty() && has_ended(copies_.front())) copies_.pop_front();
  if (now >= check_at_) {
    check_at_ = now + kCheckCopiesEvery;
    std::erase_if(copies_, has_ended);
    for (Copy& copy : copies_) {
      if (!has_writes(copy)) check_late(copy, now, lost);
    }
  }
  return copies_.empty() ? kNever : check_at_;
}

/// A read with a later write can get no other answer, so it waits as long as there is hope.
void PositionedBatches::check_late(Copy& copy, Nanos now, std::vector<ReadTicket>& lost) {
  copy.writes_ended_at = std::min(copy.writes_ended_at, now);
  if (now - copy.writes_ended_at < kPositionLateAfter) return;
  const bool is_local = copy.replica != nullptr;
  const LocalState state = is_local ? copy.replica->reads->state() : LocalState::kCurrent;
  const bool is_hopeless =
      state == LocalState::kClosed ||
      (state == LocalState::kCurrent && now - copy.writes_ended_at >= kPositionLostAfter);
  for (std::uint32_t i = 0; i < copy.batch.count(); ++i) {
    PendingCommand& command = copy.batch.commands[i];
    if (command.done) continue;
    CHECK(command.read && copy.batch.unanswered != 0);
    if (!queues_.awaits(command.read)) {
      command.done = true;
      --copy.batch.unanswered;
      if (context_.merger != nullptr) context_.merger->forget({copy.batch.sequence, i});
      continue;
    }
    // The retry has the read too, and may still wait for the order.
    if (queues_.at(command.read.slot).last_copy != copy.batch.sequence) continue;
    is_replica_late_ |= is_local;
    if (!is_local) doubts_until_ = now + kDoubtRepliersFor;
    const ReadQueues::Stream& stream = queues_.stream(command.stream);
    const bool may_ask_again =
        stream.first == command.read.slot && queues_.may_repeat(queues_.at(stream.first));
    if (is_hopeless || may_ask_again) lost.push_back(command.read);
  }
}

}  // namespace annulus::statemachine
