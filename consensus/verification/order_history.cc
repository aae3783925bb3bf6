#include "consensus/verification/order_history.h"

#include <array>
#include <span>

#include "dataplane/hash.h"
#include "dataplane/wire_int.h"

namespace annulus::consensus {
namespace {

/// Logs and checkpoints store sums of these terms, so the formula is part of their formats.
std::uint32_t term_of(Instance instance, const Value& value) {
  const std::array<u64le, 5> words{raw(instance), std::uint64_t{raw(value.id.proposer)},
                                   value.id.epoch, value.id.sequence, value.content_hash};
  return static_cast<std::uint32_t>(dataplane::hash_bytes(std::as_bytes(std::span(words))));
}

/// Never 0, which stands for "no hash", and never again as low as the origins of a young cluster.
std::uint32_t origin_at(Instance below) {
  constexpr std::uint32_t kHighBit = 1U << 31;
  return static_cast<std::uint32_t>(raw(below)) | (raw(below) < kHighBit ? 0 : kHighBit);
}

}  // namespace

void OrderHistory::append(const Value& value) {
  const std::uint32_t sum = sum_at(below_) + term_of(below_, value);
  ++below_;
  sum_at(below_) = sum;
  if (stored_ && stored_->below == below_) resume(*stored_);
}

void OrderHistory::restart(Instance below) {
  known_from_ = below_ = below;
  origin_ = origin_at(below);
  sum_at(below) = offset_ = 0;
  if (stored_) resume(*stored_);
}

void OrderHistory::resume(const OrderMark& stored) {
  const OrderMark mark = stored;  // It may refer to stored_.
  stored_.reset();
  if (mark.below > below_) stored_ = mark;
  if (mark.below == below_ && mark.hash != kNoOrderHash) adopt(mark);
}

void OrderHistory::adopt(const OrderMark& mark) {
  origin_ = origin_of(mark.hash);
  offset_ = static_cast<std::uint32_t>(raw(mark.hash)) - sum_at(mark.below);
}

std::optional<OrderHash> OrderHistory::at(Instance below) const {
  if (stored_ || below < known_from_ || below > below_ || below_ - below >= kKept) return {};
  return hash_at(below);
}

OrderHash OrderHistory::hash_at(Instance below) const {
  const std::uint32_t sum = sums_[raw(below) % kKept] + offset_;
  return OrderHash{std::uint64_t{origin_} << 32 | sum};
}

}  // namespace annulus::consensus
