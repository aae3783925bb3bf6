// Batches in memory, as a learner delivers them to the engine: indexed as a client does it,
// decided, in order and whole. They are for measurements without a cluster.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <span>
#include <vector>

#include "consensus/learner/delivery.h"
#include "dataplane/buffer.h"
#include "statemachine/batch/batch_indexer.h"

namespace annulus::bench {

class OrderedBatches {
 public:
  struct Options {
    std::uint32_t batches = 1;   // of a pass, at most
    std::uint32_t commands = 1;  // of a batch, at most
    std::uint32_t body_bytes_max = 0;
    std::vector<std::uint64_t> sessions;  // The commands belong to these in turn.
    std::shared_ptr<const statemachine::RoutingServices> routing;
  };
  /// What the commands of a pass have in common.
  struct Form {
    std::uint8_t service = 0;
    std::uint8_t flags = 0;
    std::uint32_t body_bytes = 0;
    std::uint32_t commands_of_batch = ~0U;  // Options::commands applies if that is smaller.
  };
  /// Writes the next command's body.
  using Write = std::function<void(std::span<std::byte>)>;

  explicit OrderedBatches(Options options);

  /// How many commands of this size a client with default options puts into a batch, if its limit
  /// on commands is `commands_max`.
  static std::uint32_t commands_that_fit(std::uint32_t commands_max, std::uint32_t body_bytes);
  /// The key-value store and the B-tree under the ids of ServiceKind, for Options::routing.
  static std::shared_ptr<const statemachine::RoutingServices> builtin_routing();

  /// The most commands of this form that a pass can have.
  std::uint64_t commands_max(const Form& form) const {
    return std::uint64_t{commands_of_batch(form)} * memory_.size();
  }
  /// The next `commands` of the order, in batches that are full except for the last. They overwrite
  /// the previous pass, which every replica must have executed.
  std::span<const consensus::Delivery> next(const Form& form, std::uint64_t commands,
                                            const Write& write);

 private:
  std::uint32_t commands_of_batch(const Form& form) const;
  statemachine::CommandHeader next_header(const Form& form);
  consensus::Delivery make(const dataplane::Slice& memory, const Form& form, std::uint32_t commands,
                           const Write& write);

  const Options options_;
  statemachine::BatchIndexer indexer_;
  std::vector<std::uint64_t> next_write_;  // a sequence number for each session
  std::uint64_t commands_made_ = 0;
  std::uint64_t batches_made_ = 0;
  dataplane::BufferPool pool_;
  std::vector<dataplane::Slice> memory_;  // for each batch of a pass
  std::vector<consensus::Delivery> order_;
};

}  // namespace annulus::bench
