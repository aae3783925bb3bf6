#include "services/redis/snapshots/chunk_queue.h"

#include <utility>

#include "services/redis/snapshots/snapshot_protocol.h"

namespace annulus::statemachine::kv::redis {

void ChunkQueue::wait(std::unique_lock<std::mutex>& lock) {
  changed_.wait_until(lock, Clock::time_point(lease_end_));
  if (Clock::now() >= lease_end_) is_open_ = false;
}

bool ChunkQueue::push(Chunk chunk) {
  std::unique_lock lock(mutex_);
  while (is_open_ && chunks_.size() == kChunksMax) wait(lock);
  if (is_open_) chunks_.push_back(std::move(chunk));
  return is_open_;
}

void ChunkQueue::finish(const Status& outcome) {
  std::unique_lock lock(mutex_);
  outcome_ = outcome;
  while (is_open_) wait(lock);
  chunks_.clear();
}

void ChunkQueue::read(std::optional<std::uint64_t> number, Output& reply) {
  const std::scoped_lock lock(mutex_);
  if (!is_open_) return reply.error(kNoSnapshotError);
  if (outcome_ && !*outcome_) return reply.error("ERR " + outcome_->error().message);
  lease_end_ = Clock::now() + lease_;
  was_read_ = true;
  if (!number) return reply.ok();
  if (*number < first_number_ || *number > first_number_ + chunks_.size()) {
    return reply.error("ERR the chunks of a snapshot must be read in their order");
  }
  for (; first_number_ < *number; ++first_number_) chunks_.pop_front();
  changed_.notify_one();
  if (chunks_.empty()) {
    reply.array(1);
    return reply.simple(outcome_ ? kNoMoreChunks : kChunkPending);
  }
  reply.array(1 + chunks_.front().values);
  reply.simple(kChunkFollows);
  reply.raw(chunks_.front().resp);
}

void ChunkQueue::close() {
  const std::scoped_lock lock(mutex_);
  is_open_ = false;
  changed_.notify_one();
}

bool ChunkQueue::is_open() const {
  const std::scoped_lock lock(mutex_);
  return is_open_;
}

bool ChunkQueue::was_read() const {
  const std::scoped_lock lock(mutex_);
  return was_read_;
}

}  // namespace annulus::statemachine::kv::redis
