// What a replica's workers and its network stage share about hints (hint_messages.h): the topics
// that anybody listens to, and for each worker a ring of those that it has raised.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "consensus/wire/hint_messages.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

/// The filter is read without ordering. A worker that executes a command which was delivered after
/// set_wanted() sees its effect, because the ring of deliveries orders the two.
class HintBoard {
 public:
  static constexpr std::uint32_t kRaisedMax = 1'024;

  explicit HintBoard(std::uint32_t workers) {
    for (std::uint32_t i = 0; i < workers; ++i) {
      raised_.push_back(std::make_unique<dataplane::SpscRing<std::uint64_t>>(kRaisedMax));
    }
  }

  // These are for the workers.
  bool has_listeners() const { return has_listeners_.load(std::memory_order_relaxed); }
  bool is_wanted(std::uint64_t topic) const {
    const std::uint32_t bucket = TopicFilter::bucket_of(topic);
    return topic == kEveryTopic || (wanted_[bucket / 64].load(std::memory_order_relaxed) &
                                    TopicFilter::bit_of(bucket)) != 0;
  }
  /// It never waits. The last place of a ring takes kEveryTopic, which covers what does not fit.
  void raise(std::uint32_t worker, std::uint64_t topic) {
    dataplane::SpscRing<std::uint64_t>& ring = *raised_[worker];
    ring.push(ring.room() > 1 ? topic : std::uint64_t{kEveryTopic});
  }

  /// Call this before raising a topic for the batch at `position`, which counts from 0.
  void note_batch(std::uint64_t position) {
    std::uint64_t below = raised_below_.load(std::memory_order_relaxed);
    while (below <= position &&
           !raised_below_.compare_exchange_weak(below, position + 1, std::memory_order_relaxed)) {
    }
  }
  /// Whether hints may have been raised for that batch. A reply that depends on another worker's
  /// part sees that worker's hints, because the part is published after them.
  bool may_have_hints(std::uint64_t position) const {
    return position >> 63U != 0 || position < raised_below_.load(std::memory_order_relaxed);
  }

  // These are for the network stage.
  void set_wanted(const TopicFilter& filter) {
    std::uint64_t any = 0;
    for (std::uint32_t i = 0; i < TopicFilter::kWords; ++i) {
      wanted_[i].store(filter.words[i], std::memory_order_relaxed);
      any |= filter.words[i];
    }
    has_listeners_.store(any != 0, std::memory_order_relaxed);
  }
  bool next_raised(std::uint64_t& topic) {
    for (const auto& ring : raised_) {
      if (ring->pop(topic)) return true;
    }
    return false;
  }

 private:
  alignas(64) std::atomic<bool> has_listeners_{false};
  std::vector<std::unique_ptr<dataplane::SpscRing<std::uint64_t>>> raised_;
  std::array<std::atomic<std::uint64_t>, TopicFilter::kWords> wanted_{};
  alignas(64) std::atomic<std::uint64_t> raised_below_{0};  // a position; written by the workers
};

}  // namespace annulus::consensus
