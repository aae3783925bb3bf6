// What the worker does ahead: it answers reads whose turn has not come yet, and keeps the answers
// until it has.
#include <algorithm>
#include <cstddef>
#include <utility>

#include "consensus/reader.h"
#include "statemachine/worker.h"

namespace annulus::statemachine {
namespace {

/// Cheap, for most values only write. What is compressed is not worth unpacking twice.
bool begins_with_read(std::span<const std::byte> batch) {
  constexpr std::size_t kFlags = sizeof(BatchHeader) + offsetof(CommandHeader, flags);
  return !BatchUnpacker::packed(batch) && batch.size() > kFlags &&
         batch[kFlags] == std::byte{kReadOnly};
}

/// After so many values that begin with a write, no read is expected.
constexpr std::uint32_t kValuesWithoutReads = 64;

}  // namespace

/// `reads`: the value whose turn has come begins with one.
void Worker::look_ahead(bool reads) {
  if (reads) {
    since_reads_ = 0;
    if (!looks_ahead_.load(std::memory_order_relaxed)) looks_ahead_.store(true);
  } else if (since_reads_ < kValuesWithoutReads && ++since_reads_ == kValuesWithoutReads) {
    looks_ahead_.store(false);
  }
}

/// Looks at a value that is not decided, or whose reads may have to wait. Only while there is
/// nothing else to do.
void Worker::work_ahead(consensus::Delivery& delivery) {
  const bool idle = !progress_.open && (sections_ == nullptr || sections_->empty()) &&
                    restore_ == nullptr && fetch_ == nullptr && rings_.deliveries.readable() == 1;
  if (!idle || !begins_with_read(delivery.bytes.bytes())) return;
  std::uint32_t count = 0;
  const BatchHeader* const header = parse(delivery, count);
  if (header == nullptr) return;
  const std::uint16_t replier = header->replier;
  const bool replying = consensus::Reader::reads(delivery.value.id.sequence) ||
                        replier == kAnyReplica || replier == options_.replies.replica;
  if (!replying || !speculation_.pays()) return;
  Speculation::Early* const early = speculation_.place();
  if (early == nullptr) return;
  early->read.clear();
  const std::uint32_t reads = leading_reads(std::min(count, kGroupMax), early->read);
  if (reads == 0) return;
  // What was last written there may have been long, and never sent.
  if (early->memory) reply_memory_.renew(early->memory, early->answers.bytes);
  if (!early->memory) early->memory = reply_memory_.take();
  if (!early->memory) return;
  Replies replies({early->memory.mutable_data(), early->memory.size()}, reply_entries_,
                  options_.reply_bytes_max, sizeof(ReplyEntry));
  early->service = commands_[0].header->service;
  const std::span<const Command> commands{commands_.data(), reads};
  service(early->service)->execute(commands, replies);
  CHECK(replies.count() == reads);
  for (std::uint32_t i = 0; i < reads; ++i) plans_[i] = {static_cast<std::uint16_t>(i)};
  early->answers = keep_answers(sessions_, 0, commands, {plans_.data(), reads}, replies, true);
  speculation_.keep(*early, delivery.value.id, reads);
  counters_[WorkerCounter::kEarly].add(reads);
}

/// How many of the first commands read the state of one service, and what they read.
std::uint32_t Worker::leading_reads(std::uint32_t count, Footprint& read) {
  std::uint32_t reads = 0;
  for (; reads < count; ++reads) {
    const CommandHeader& header = *commands_[reads].header;
    const bool same = header.service == commands_[0].header->service;
    if (header.flags != kReadOnly || !same || header.service == kSystemService ||
        service(header.service) == nullptr || !reads_only(commands_[reads])) {
      break;
    }
    for (const Access& access : footprint_.accesses()) read.add(access);
  }
  return reads;
}

/// Before a command is executed that writes.
void Worker::note_write(const Command& command) {
  if (speculation_.empty()) return;
  footprint_.clear();
  service(command.header->service)->footprint(command.body, footprint_);
  speculation_.on_write(command.header->service, footprint_);
}

/// Sends what was worked out for the value whose turn has come. Returns how many of its `count`
/// commands that answers.
std::uint32_t Worker::answer_early(std::uint32_t count) {
  Speculation::Early* const early = speculation_.find(recipient_.value);
  if (early == nullptr) return 0;
  const std::uint32_t reads = early->count;
  // One that comes before an earlier write of its session is to be refused.
  const bool used =
      current_.replying && reads <= count &&
      std::all_of(commands_.begin(), commands_.begin() + reads, [&](const Command& command) {
        return command.header->flags == kReadOnly && sessions_.in_order(*command.header);
      });
  speculation_.end(*early, used);
  if (!used) return 0;
  reply(early->memory, 0, early->answers);
  reply_memory_.renew(early->memory, std::exchange(early->answers.bytes, 0));
  counters_[WorkerCounter::kExecuted].add(reads);
  counters_[WorkerCounter::kAnsweredEarly].add(reads);
  return reads;
}

}  // namespace annulus::statemachine
