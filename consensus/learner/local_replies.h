// Lets the workers of a replica give replies straight to the clients of their own process, such as
// the threads of a proxy. A reply then needs no learner, no packet, no tag and no copy. Whatever
// does not fit here takes the usual way through the learner, so a client that stalls keeps only a
// bounded part of a worker's memory.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <vector>

#include "consensus/learner/delivery.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/transport.h"

namespace annulus::consensus {

class LocalReplies {
 public:
  using Ring = dataplane::SpscRing<ReplyFrame>;

  struct Options {
    std::uint64_t cluster = 0;
    Endpoint replica;
    std::uint32_t workers = 1;
    std::vector<Endpoint> clients;
  };
  explicit LocalReplies(Options options);

  /// The learner calls this while its replica may answer, with the sender and epoch for frame
  /// headers.
  void open(NodeId node, std::uint32_t config_epoch) {
    const std::uint64_t sender = std::uint64_t{config_epoch} << 32U | raw(node);
    if (sender_.load(std::memory_order_relaxed) != sender) {
      sender_.store(sender, std::memory_order_relaxed);
    }
  }
  /// The learner calls this when its replica must not answer. Replies that wait are dropped.
  void close() { open(kNoNode, 0); }

  /// The learner calls this. Replies then say whether their replica is behind.
  void set_behind(bool is_behind) {
    if (is_behind_.load(std::memory_order_relaxed) != is_behind) {
      is_behind_.store(is_behind, std::memory_order_relaxed);
    }
  }

  /// For a worker: the ring to a client if that is a local one and has room for the reply, or else
  /// null.
  Ring* ring_for(const ReplyFrame& reply, std::uint32_t worker);

  /// Returns `transport` with the replies to its endpoint added to what it receives. The endpoint
  /// is one of the clients', and this object outlives the result. Nothing wakes a client that waits
  /// for the transport's descriptor, so it has to look while it expects replies.
  std::unique_ptr<dataplane::Transport> add_to(std::unique_ptr<dataplane::Transport> transport);

 private:
  class ClientEnd;

  Ring& ring(std::size_t client, std::uint32_t worker) {
    return *rings_[client * options_.workers + worker];
  }

  const Options options_;
  std::vector<std::unique_ptr<Ring>> rings_;
  // The configuration epoch and the replica's id, or 0 while it is closed. It publishes no data.
  alignas(64) std::atomic<std::uint64_t> sender_{0};
  std::atomic<bool> is_behind_{false};  // It is advice, and publishes no data either.
};

}  // namespace annulus::consensus
