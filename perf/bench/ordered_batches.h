// Batches in memory, as a learner hands them to the worker: decided, in order and whole. For
// measurements of execution alone.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <vector>

#include "consensus/delivery.h"
#include "dataplane/buffer.h"

namespace annulus::bench {

class OrderedBatches {
 public:
  /// What the commands of a pass have in common.
  struct Form {
    std::uint8_t service = 0;
    std::uint8_t flags = 0;
    std::uint32_t body_bytes = 0;
  };
  /// Writes the next command's body.
  using Write = std::function<void(std::span<std::byte>)>;

  /// Room for a pass of `batches` with `commands` each, whose bodies have up to `body_bytes_max`.
  /// The commands belong to `sessions` in turn.
  OrderedBatches(std::uint32_t batches, std::uint32_t commands, std::uint32_t body_bytes_max,
                 std::vector<std::uint64_t> sessions);

  /// Commands of a pass, at most.
  std::uint64_t commands_max() const { return std::uint64_t{commands_} * memory_.size(); }
  /// The next `commands` of the order (all batches full but for the last), in place of those
  /// before, which are executed everywhere.
  std::span<const consensus::Delivery> next(const Form& form, std::uint64_t commands,
                                            const Write& write);

 private:
  consensus::Delivery make(const dataplane::Slice& memory, const Form& form, std::uint32_t commands,
                           const Write& write);

  const std::uint32_t commands_;  // of a batch
  const std::vector<std::uint64_t> sessions_;
  std::uint64_t command_ = 0;  // of the order, ever
  std::uint64_t batch_ = 0;    // the same
  dataplane::BufferPool pool_;
  std::vector<dataplane::Slice> memory_;  // by batch of a pass
  std::vector<consensus::Delivery> order_;
};

}  // namespace annulus::bench
