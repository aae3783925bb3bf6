// The rings through which the clients of a replica's process, such as the threads of a proxy, give
// it their reads. A batch of reads goes to the learner, which finds its index. A positioned batch
// goes to the sequencer: it is the copy of a proposed value with reads between its writes.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <memory>
#include <mutex>

#include "consensus/types.h"
#include "dataplane/buffer.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/transport.h"

namespace annulus::consensus {

class LocalReads {
 public:
  /// A ring wakes nobody. A stage that could sleep on a socket looks this often while it expects
  /// something from a ring.
  static constexpr Nanos kLookEvery = 50 * kMicrosecond;

  enum class State : std::uint8_t {
    kClosed,   // The replica answers nothing, and may skip values.
    kBehind,   // It is loading its state or catching up, so it gets no further reads.
    kCurrent,  // It answers promptly.
  };

  /// Its bytes are on the heap, so that either side may end first.
  struct Batch {
    Value value;
    dataplane::Slice bytes;
    Instance stale_from{};  // as in StaleRead; 0 if the answer must not be stale
  };

  /// The client at one endpoint produces into both rings.
  struct Channel {
    const dataplane::Endpoint client;
    dataplane::SpscRing<Batch> reads{256};
    dataplane::SpscRing<Batch> positioned{1'024};
  };

  explicit LocalReads(const dataplane::Endpoint& replica) : replica_(replica) {}

  // Any thread may call these three.
  const dataplane::Endpoint& replica() const { return replica_; }
  State state() const { return state_.load(std::memory_order_relaxed); }
  /// Returns the same channel for the same endpoint, or null if there are too many clients.
  Channel* connect(const dataplane::Endpoint& client);

  // The learner calls these two.
  void set_state(State next) {
    if (state() != next) state_.store(next, std::memory_order_relaxed);
  }
  /// Takes the next batch of reads. The clients take turns.
  bool next_reads(Batch& batch);

  /// For the sequencer: the positioned batch that `client` has handed over for a value, or an empty
  /// slice.
  dataplane::Slice positioned_batch(const dataplane::Endpoint& client, const ValueId& value);
  /// All writes of the value have been executed. A value whose writes were skipped may be decided
  /// again, and keeps its batch for a while.
  void forget(const ValueId& value) { positioned_.erase(value); }

 private:
  Channel* find(const dataplane::Endpoint& client);

  const dataplane::Endpoint replica_;
  std::mutex connect_mutex_;
  std::array<std::unique_ptr<Channel>, 256> channels_;
  // connect() raises it with a release store, and all others load it with acquire.
  std::atomic<std::uint32_t> channel_count_{0};
  std::atomic<State> state_{State::kClosed};  // It is advice, and publishes nothing.

  alignas(64) std::uint32_t turn_ = 0;
  alignas(64) std::map<ValueId, dataplane::Slice> positioned_;
};

}  // namespace annulus::consensus
