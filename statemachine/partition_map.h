// How the state of a cluster is divided among its replicas. Each service's key classes are cut into
// stretches, one a partition; each replica holds some partitions next to each other. All commands
// have one order: what concerns several partitions is one value of it, which each of them executes
// for the keys that it holds, and whoever asked puts the answers together.
//
// A service that cannot be divided is in the first partition as a whole.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine {

using consensus::first_partitions;
using consensus::kPartitionsMax;

/// Where the partitions of one service begin: the first key class of each, ascending.
using PartitionStarts = std::vector<std::uint32_t>;
PartitionStarts equal_partitions(std::uint32_t key_classes, std::uint32_t partitions);

/// The key classes of some partitions that lie next to each other; none if it has none there.
KeyClasses classes_of(const PartitionStarts& starts, std::uint32_t key_classes,
                      consensus::PartitionMask partitions);

/// For clients: where commands belong, and what several partitions answer together. One core owns
/// it.
class PartitionMap {
 public:
  /// A command's place: a partition's number, or
  static constexpr std::uint32_t kSeveral = kPartitionsMax;  // each does its part
  static constexpr std::uint32_t kNowhere = kSeveral + 1;    // it needs keys of several at once

  /// `services` by id, `starts` likewise; they are asked, and execute nothing.
  PartitionMap(std::uint32_t partitions, std::vector<std::unique_ptr<Service>> services,
               std::vector<PartitionStarts> starts);

  std::uint32_t partitions() const { return partitions_; }
  std::uint32_t place(std::uint8_t service, std::span<const std::byte> body) const;

  /// What replicas answered that hold `partitions`.
  struct Part {
    consensus::PartitionMask partitions;
    CommandStatus status{};
    std::vector<std::byte> bytes;
  };
  struct Answer {
    CommandStatus status{};
    std::span<const std::byte> bytes;  // valid until the next call, and as long as the parts are
  };
  /// `parts`: of all partitions, each once, the lowest first.
  Answer merge(std::uint8_t service, std::span<const std::byte> body, std::span<const Part> parts,
               std::uint32_t reply_bytes_max = kReplyBytesMax);
  /// Gives back the memory that a long answer has taken. The answer is not valid after that.
  void release();

 private:
  std::uint32_t place_of_group(std::span<const std::byte> body) const;
  Answer merge_one(std::uint8_t service, std::span<const std::byte> body,
                   std::span<const PartAnswer> parts);
  Answer merge_group(std::span<const std::byte> body, std::span<const Part> parts);
  OwnedService* divided(std::uint8_t service) const {
    return service < services_.size() && services_[service] != nullptr && divides_[service]
               ? services_[service]->owned()
               : nullptr;
  }

  const std::uint32_t partitions_;
  const std::vector<std::unique_ptr<Service>> services_;
  const std::vector<PartitionStarts> starts_;
  std::vector<bool> divides_;             // by service
  std::unique_ptr<std::byte[]> scratch_;  // an answer that is put together
  std::uint32_t scratch_bytes_ = kReplyBytesMax;
  std::uint32_t reply_bytes_max_ = kReplyBytesMax;  // of the present merge()
  std::vector<std::byte> group_;                    // of an atomic group
  std::vector<PartAnswer> answers_;
};

}  // namespace annulus::statemachine
