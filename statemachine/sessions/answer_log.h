// The cached answers of one key class, in the order in which they were given. Appending is all that
// a command costs; the log is searched only for duplicates. Whoever may touch the class owns it.
#pragma once

#include <atomic>
#include <cstdint>
#include <cstring>
#include <memory>
#include <span>
#include <vector>

#include "dataplane/wire_int.h"
#include "statemachine/batch.h"
#include "statemachine/sessions/session_floors.h"

namespace annulus::statemachine {

/// The answer's bytes follow, padded to a multiple of 8. Copies of the state hold it as it is.
struct CachedAnswer {
  u64le session;
  u64le sequence;
  u32le bytes;
  CommandStatus status;
  std::uint8_t partitions;  // that the replica held at the time, by pack_run(); 0 if undivided
  /// 1: the state's hash counts it as dropped, because a loading replica may have dropped it.
  std::uint8_t is_of_tick = 0;
  std::uint8_t zero;

  std::span<const std::byte> reply() const {
    return {reinterpret_cast<const std::byte*>(this + 1), bytes.get()};
  }
  std::size_t size() const { return sizeof(CachedAnswer) + padded(bytes); }
};
static_assert(sizeof(CachedAnswer) == 24);

/// The answers that a log had at one moment. They stay as they are, and any thread may read them.
struct AnswerSnapshot {
  std::shared_ptr<const std::byte[]> memory;
  std::span<const std::byte> answers;  // in `memory`
};

/// Neighbouring classes may have different owners, so each log has a cache line of its own.
class alignas(64) AnswerLog {
 public:
  std::size_t used() const { return used_; }
  std::size_t capacity() const { return capacity_; }
  bool has_room(const CachedAnswer& answer) const { return answer.size() <= capacity_ - used_; }

  /// There must be room. `reply` has `answer.bytes` bytes.
  void append(const CachedAnswer& answer, const std::byte* reply) {
    std::byte* const place = memory_.get() + used_;
    used_ += answer.size();
    // The caller has just stored the fields. A wider load could not take them from those stores,
    // and would wait until all earlier ones have reached the cache.
    auto& kept = *reinterpret_cast<CachedAnswer*>(place);
    kept.session = answer.session.get();
    kept.sequence = answer.sequence.get();
    kept.bytes = answer.bytes.get();
    kept.status = answer.status;
    kept.partitions = answer.partitions;
    kept.is_of_tick = answer.is_of_tick;
    kept.zero = 0;
    if (answer.bytes == 0) return;
    std::memset(place + answer.size() - 8, 0, 8);
    std::memcpy(place + sizeof answer, reply, answer.bytes);
  }
  /// Null if the log does not have it. The result is valid until the log changes.
  const CachedAnswer* find(std::uint64_t session, std::uint64_t sequence);

  /// For the sequencer: nothing is trimmed until each hold is released. The floors may be ahead of
  /// the log's owner, whose image of a cut needs all answers that the state had at that cut.
  void hold() { holds_.fetch_add(1, std::memory_order_relaxed); }
  void release() { holds_.fetch_sub(1, std::memory_order_relaxed); }
  bool is_held(std::uint32_t ignored_holds = 0) const {
    return holds_.load(std::memory_order_relaxed) > ignored_holds;
  }
  /// Copies nothing.
  AnswerSnapshot snapshot();

  /// Removes the answers that no client can ask for. The caller knows that `ignored_holds` are of
  /// cuts that need no image of the log.
  void trim(const SessionFloors& floors, std::uint32_t ignored_holds = 0);
  /// `capacity` is at least used().
  void resize(std::size_t capacity);
  void clear();

  template <typename Visit>
  void for_each(Visit&& visit) const {
    for (std::size_t offset = 0; offset < used_; offset += at(offset).size()) visit(at(offset));
  }

 private:
  const CachedAnswer& at(std::size_t offset) const {
    return *reinterpret_cast<const CachedAnswer*>(memory_.get() + offset);
  }
  void extend_index();

  std::shared_ptr<std::byte[]> memory_;
  std::size_t used_ = 0;
  std::size_t capacity_ = 0;
  std::atomic<std::uint32_t> holds_{0};  // SessionFloors::is_needed() orders it
  bool is_shared_ = false;               // A snapshot may refer to memory_.
  // A hash table of offsets plus one. It is built by the first search after a trim, so that a batch
  // of duplicates does not scan the log once for each of them.
  std::vector<std::size_t> index_;
  std::size_t indexed_bytes_ = 0;
  std::size_t indexed_answers_ = 0;
};

}  // namespace annulus::statemachine
