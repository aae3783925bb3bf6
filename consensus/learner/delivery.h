// What passes between a replica's network stage and its execution stage, over rings.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "consensus/learner/hint_board.h"
#include "consensus/learner/timeline.h"
#include "consensus/types.h"
#include "consensus/wire/messages.h"
#include "consensus/wire/read_messages.h"
#include "dataplane/buffer.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

class LocalReplies;

enum class DeliveryKind : std::uint8_t {
  kDecided,  // the next value of the order that concerns this replica (no-ops are not delivered)
  kQuery,    // a client asks for replies it has not got: no write is executed for it
  kRead,     // commands that only read, and may be executed now. With an instance: all up to it was
             // delivered, and the answer is to say as of which one it is
  kProposed,  // a value that is proposed for `instance`, and may never be decided
  kDirect,    // client-server mode: execute in order of arrival; `instance` counts them
  // These have no value; see statemachine/storage/storage_link.h.
  kCut,       // end the tails at `instance`
  kLoadRoot,  // replace the state by one as of `instance`
};

/// A replica with more values than this in one of its queues would not answer first, so it saves
/// the work and does not race.
constexpr std::uint32_t kRaceBacklogMax = 32;

/// Network stage to worker. In order, without gaps among what concerns the replica.
struct Delivery {
  DeliveryKind kind = DeliveryKind::kDecided;
  Instance instance{};
  Value value;
  dataplane::Slice bytes;               // all of the value, contiguous; its hash was verified
  Nanos received = 0;                   // when its first frame arrived
  OrderHash order_hash = kNoOrderHash;  // of all values through this one, if the learner knows it
  bool is_replayed = false;             // It was ordered before the replica started.
  bool may_race = false;                // The replica races, and does not lag at this value.
};

/// Worker to network stage: one frame to send to a client.
struct ReplyFrame {
  Endpoint to;
  Reply message;
  dataplane::Slice payload;
  std::uint64_t payload_hash = 0;  // With 0 the network stage computes it.
  Instance stale{};                // not 0: a StaleReply, as of this instance
  /// The other kinds are described in long_reply_messages.h.
  enum class Kind : std::uint8_t {
    kStream,
    /// The payload is a reply that the next frame offers, and is not sent. It has a `ticket`, and
    /// `message.fragment.bytes` is the size of its chunks.
    kOffered,
    kQueryDone,  // Only `message.value` is set.
  };
  Kind kind = Kind::kStream;
  std::uint64_t ticket = 0;
};

/// The frames of all workers. Each worker produces into a ring of its own, and the network stage
/// consumes from all of them.
class ReplyRings {
 public:
  /// `local` may be null, and outlives the rings.
  explicit ReplyRings(std::uint32_t capacity, std::uint32_t workers = 1,
                      LocalReplies* local = nullptr)
      : hints_(workers), local_(local), at_work_(workers), timelines_(workers) {
    for (std::uint32_t i = 0; i < workers; ++i) {
      rings_.push_back(std::make_unique<dataplane::SpscRing<ReplyFrame>>(capacity));
    }
  }

  dataplane::SpscRing<ReplyFrame>& ring(std::uint32_t worker) { return *rings_.at(worker); }
  HintBoard& hints() { return hints_; }
  LocalReplies* local() const { return local_; }
  Timeline& timeline(std::uint32_t worker) { return timelines_[worker]; }
  std::span<const Timeline> timelines() const { return timelines_; }

  /// Says when the batch arrived that the worker is executing, or with kNever that it is idle.
  void set_at_work(std::uint32_t worker, Nanos received) {
    at_work_[worker].received.store(received, std::memory_order_relaxed);
  }
  /// Returns the age of the oldest such batch, or 0.
  Nanos backlog(Nanos now) const {
    Nanos oldest = now;
    for (const AtWork& each : at_work_) {
      oldest = std::min(oldest, each.received.load(std::memory_order_relaxed));
    }
    return now - oldest;
  }

  /// Consumer only: the next frame to send, or null. It stays valid until pop().
  ReplyFrame* front() {
    for (std::size_t tried = 0; tried < rings_.size(); ++tried, advance()) {
      if (ReplyFrame* frame = rings_[current_]->front()) return frame;
    }
    return nullptr;
  }
  /// The rings take turns by whole streams, because a client assembles only a few at a time.
  void pop() {
    dataplane::SpscRing<ReplyFrame>& ring = *rings_[current_];
    const WireFragment& fragment = ring.front()->message.fragment;
    const bool ends_stream = fragment.index + 1 >= fragment.count;
    ring.pop();
    if (ends_stream) advance();
  }
  /// Consumer only: drops frames until each ring is at most half full, and returns their number.
  std::uint32_t drop_older_half() {
    std::uint32_t dropped = 0;
    for (const auto& ring : rings_) {
      for (; ring->front() != nullptr && ring->size() > ring->capacity() / 2; ++dropped)
        ring->pop();
    }
    return dropped;
  }
  /// Any thread: how many frames wait at this moment.
  std::uint32_t size() const {
    std::uint32_t sum = 0;
    for (const auto& ring : rings_) sum += ring->size();
    return sum;
  }

 private:
  struct alignas(64) AtWork {
    std::atomic<Nanos> received{kNever};  // It is advice, and publishes nothing.
  };

  void advance() { current_ = current_ + 1 == rings_.size() ? 0 : current_ + 1; }

  HintBoard hints_;
  LocalReplies* const local_;
  std::vector<AtWork> at_work_;      // by worker
  std::vector<Timeline> timelines_;  // by worker
  std::vector<std::unique_ptr<dataplane::SpscRing<ReplyFrame>>> rings_;
  std::size_t current_ = 0;
};

/// Worker to network stage: a value of the replica's own (it expires idle sessions), in one
/// fragment, to be sent as Submit to whom the node holds for the coordinator. The worker has at
/// most one undecided, and repeats it until it is delivered: a node without a coordinator drops it,
/// and no SubmitAck needs to be read. In client-server mode the node delivers `payload` back as
/// kDirect.
struct Proposal {
  Submit message;
  dataplane::Slice payload;
};

}  // namespace annulus::consensus
