// A broadcast ring from the sequencer to all workers. Each worker reads every descriptor at its own
// pace. The sequencer retires a descriptor when all of them have finished it.
#pragma once

#include <bit>
#include <cstdint>
#include <vector>

#include "dataplane/published_index.h"
#include "statemachine/execution/descriptor.h"

namespace annulus::statemachine {

class DescriptorRing {
 public:
  explicit DescriptorRing(std::uint32_t capacity) : descriptors_(capacity), mask_(capacity - 1) {
    CHECK(capacity >= 2 && std::has_single_bit(capacity));
  }

  std::uint32_t capacity() const { return mask_ + 1; }
  Descriptor& at(std::uint64_t position) { return descriptors_[position & mask_]; }
  /// Any worker: all positions below this may be read.
  std::uint64_t published() const { return published_.load(); }

  // The rest is for the sequencer.
  std::uint64_t end() const { return end_; }
  std::uint64_t retired() const { return retired_; }
  bool empty() const { return retired_ == end_; }
  bool full() const { return end_ - retired_ > mask_; }
  /// The descriptor to fill. The ring must not be full.
  Descriptor& next() { return at(end_); }
  void publish() {
    next().position = end_;
    next().outputs_end = outputs_end_;
    if (next().growth.has_outputs) outputs_end_ = end_ + 1;
    published_.publish(++end_);
  }
  void retire_oldest() { at(retired_++).clear(); }

 private:
  std::vector<Descriptor> descriptors_;
  const std::uint32_t mask_;
  dataplane::PublishedIndex published_;
  alignas(64) std::uint64_t end_ = 0;
  std::uint64_t retired_ = 0;
  std::uint64_t outputs_end_ = 0;
};

}  // namespace annulus::statemachine
