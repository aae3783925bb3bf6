// The short answers that one worker has given lately, in one ring for all its key classes. A client
// confirms nearly all of them before the ring comes round, so they never reach the logs of their
// classes (answer_cache.h), each of which would cost a cache miss. The worker's core owns it.
#pragma once

#include <cstdint>
#include <cstring>
#include <memory>

#include "statemachine/sessions/answer_cache.h"

namespace annulus::statemachine {

class alignas(64) RecentAnswers {
 public:
  static constexpr std::uint32_t kReplyBytesMax = 8;
  /// It is twice what clients with the default windows keep unconfirmed.
  static constexpr std::uint32_t kCapacity = 8'192;

  RecentAnswers(AnswerCache& cache, const SessionFloors& floors)
      : cache_(cache),
        floors_(floors),
        entries_(std::make_unique_for_overwrite<Entry[]>(kCapacity)) {}

  /// `reply` has `answer.bytes` bytes, at most kReplyBytesMax. The caller has to own the class
  /// until the next settle().
  void add(ClassId id, const CachedAnswer& answer, const std::byte* reply) {
    if (end_ % kSettledTogether == 0) [[unlikely]] {
      make_room();
    }
    Entry& entry = entries_[end_++ % kCapacity];
    entry.session = answer.session;
    entry.sequence = answer.sequence;
    entry.id = id;
    entry.bytes = static_cast<std::uint8_t>(answer.bytes);
    entry.status = answer.status;
    entry.partitions = answer.partitions;
    if (answer.bytes == kReplyBytesMax) {
      std::memcpy(entry.reply, reply, kReplyBytesMax);
    } else if (answer.bytes != 0) {
      std::memcpy(entry.reply, reply, answer.bytes);
    }
  }
  /// Moves all answers that may still be needed to the cache. Whoever reads the cached answers of a
  /// class, or gives it to another worker, calls this first.
  void settle() {
    if (first_ == end_) return;
    settle_oldest(end_ - first_);
    first_ = end_ = 0;  // A light load then stays in the same few cache lines.
  }

 private:
  /// So few that their entries are still in the first cache when they are written again.
  static constexpr std::uint32_t kSettledTogether = 256;

  struct Entry {
    std::uint64_t session;
    std::uint64_t sequence;
    std::byte reply[kReplyBytesMax];
    ClassId id;
    std::uint8_t bytes;
    CommandStatus status;
    std::uint8_t partitions;
  };
  static_assert(sizeof(Entry) == 32);

  void make_room();
  void settle_oldest(std::uint32_t count);

  AnswerCache& cache_;
  const SessionFloors& floors_;
  std::unique_ptr<Entry[]> entries_;
  std::uint32_t first_ = 0;
  std::uint32_t end_ = 0;
};

}  // namespace annulus::statemachine
