#include "statemachine/execution/sequencer/internal_proposal.h"

#include <array>
#include <cstring>

#include "dataplane/hash.h"

namespace annulus::statemachine {

InternalProposal::InternalProposal(consensus::NodeId node, std::uint64_t epoch,
                                   dataplane::SpscRing<consensus::Proposal>& out)
    : out_(out), value_{.id = {node, epoch, 0}} {}

/// The value is on the heap, because peers in the same process keep any number of decided ones.
void InternalProposal::propose(std::span<const std::byte> bodies, std::uint32_t body_bytes,
                               Nanos now) {
  const auto count = static_cast<std::uint16_t>(bodies.size() / body_bytes);
  value_.bytes = sizeof(BatchHeader) + count * command_bytes(body_bytes);
  CHECK(value_.bytes <= kBytesMax);
  std::array<std::byte, kBytesMax> batch{};
  std::byte* at = batch.data();
  *reinterpret_cast<BatchHeader*>(at) = {.version = kBatchVersion,
                                         .count = count,
                                         .proposer = raw(value_.id.proposer),
                                         .epoch = value_.id.epoch,
                                         .sequence = ++value_.id.sequence,
                                         .mask = raw(value_.mask),
                                         .reply_address = 0,
                                         .reply_port = 0,
                                         .replier = kNoReplica};
  at += sizeof(BatchHeader);
  for (std::size_t i = 0; i < count; ++i, at += command_bytes(body_bytes)) {
    *reinterpret_cast<CommandHeader*>(at) = {.bytes = body_bytes, .service = kSystemService};
    std::memcpy(at + sizeof(CommandHeader), &bodies[i * body_bytes], body_bytes);
  }
  bytes_ = dataplane::copy_to_heap(std::span{batch}.first(value_.bytes));
  value_.content_hash = dataplane::hash_bytes(bytes_.bytes());
  send_at_ = now;
}

Nanos InternalProposal::poll(Nanos now) {
  constexpr Nanos kRepeat = 500 * kMillisecond;
  if (!undecided()) return kNever;
  if (now < send_at_) return send_at_;
  consensus::Submit submit{};
  submit.value = consensus::to_wire(value_);
  submit.fragment = consensus::to_wire(consensus::Fragment{0, 1, value_.bytes});
  submit.oldest = value_.id.sequence;
  out_.push({submit, bytes_});  // a full ring means that it is on its way anyway
  return send_at_ = now + kRepeat;
}

}  // namespace annulus::statemachine
