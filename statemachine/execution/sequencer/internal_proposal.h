// A batch of the engine's own commands that a replica proposes itself. At most one is undecided at
// a time, and it is sent again until it is delivered. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <span>

#include "consensus/learner/delivery.h"
#include "dataplane/buffer.h"
#include "dataplane/spsc_ring.h"
#include "statemachine/batch.h"

namespace annulus::statemachine {

class InternalProposal {
 public:
  static constexpr std::uint32_t kBytesMax = 1'024;  // it must fit the smallest frame

  InternalProposal(consensus::NodeId node, std::uint64_t epoch,
                   dataplane::SpscRing<consensus::Proposal>& out);

  bool undecided() const { return static_cast<bool>(bytes_); }
  /// Proposes a command for each of `bodies`. Nothing may be undecided.
  template <typename Body>
  void propose(std::span<const Body> bodies, Nanos now,
               consensus::PartitionMask mask = consensus::kAllPartitions) {
    static_assert(sizeof(Body) == padded(sizeof(Body)));
    value_.mask = mask;
    propose(std::as_bytes(bodies), sizeof(Body), now);
  }
  /// Sends it when that is due; returns when to be called again.
  Nanos poll(Nanos now);
  /// Makes the next poll() send it again.
  void repeat_now() { send_at_ = 0; }
  /// Whether `id` is that of the latest proposal.
  bool is(const consensus::ValueId& id) const { return id == value_.id; }
  void forget() { bytes_.reset(); }

 private:
  void propose(std::span<const std::byte> bodies, std::uint32_t body_bytes, Nanos now);

  dataplane::SpscRing<consensus::Proposal>& out_;
  dataplane::Slice bytes_;
  consensus::Value value_;
  Nanos send_at_ = kNever;
};

}  // namespace annulus::statemachine
