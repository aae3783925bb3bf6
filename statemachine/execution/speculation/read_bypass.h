// Lets a batch of reads pass the proposed batches at the end of the ring of descriptors. If none of
// their writes touches what is read, every worker has the decided state for it, however far it has
// speculated. The sequencer decides and publishes nothing else until all workers have served it.
#pragma once

#include <atomic>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch/router.h"
#include "statemachine/execution/descriptor_reader.h"
#include "statemachine/execution/descriptor_ring.h"

namespace annulus::statemachine {

class ReadBypass {
 public:
  ReadBypass(std::span<Service* const> services, std::uint32_t workers)
      : services_(services), router_(services), workers_(workers) {}

  /// For the sequencer: takes the ring's next descriptor, which only reads, past the last
  /// `proposed` ones. Returns false, with nothing done, if those have to be rolled back instead.
  bool publish(DescriptorRing& ring, std::uint32_t proposed, std::uint32_t ownership_version);
  /// For the sequencer: frees a batch that has been served, and returns whether none is left.
  bool retire();
  bool is_busy() const { return is_busy_; }

  /// For a worker: how many batches there have been. Pairs with publish().
  std::uint64_t published() const { return published_.load(std::memory_order_acquire); }
  /// A worker serves the last one when it has executed all descriptors below this position.
  std::uint64_t decided_below() const { return decided_below_; }
  Descriptor& descriptor() { return descriptor_; }
  /// Pairs with retire().
  void on_served() { served_.fetch_add(1, std::memory_order_release); }

 private:
  bool is_untouched(DescriptorRing& ring, std::uint32_t proposed);
  bool conflict(const Task& read, const Task& write);
  void find_footprint(const Task& task, Footprint& footprint);

  const std::span<Service* const> services_;
  Router router_;
  const std::uint32_t workers_;
  std::vector<Task> writes_;
  Footprint read_;
  Footprint written_;
  bool is_busy_ = false;

  Descriptor descriptor_;
  std::uint64_t decided_below_ = 0;
  alignas(64) std::atomic<std::uint64_t> published_{0};
  alignas(64) std::atomic<std::uint32_t> served_{0};
};

}  // namespace annulus::statemachine
