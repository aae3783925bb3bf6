// Finds the partitions that a command needs. Clients and replicas ask the same code, so a client
// waits for exactly those groups of replicas that execute the command.
#pragma once

#include <cstdint>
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

struct PartitionNeeds {
  consensus::PartitionMask partitions = first_partitions(1);
  /// Whether one group has to hold them all. Otherwise each group executes its own part.
  bool are_dependent = false;
};

/// Several threads may call its const methods.
class PartitionLayout {
 public:
  /// `has_slices` is true for a cluster that was founded with one partition.
  explicit PartitionLayout(bool has_slices = false)
      : has_slices_(has_slices), confines_scripts_(has_slices) {}

  bool has_slices() const { return has_slices_; }
  /// A transaction with a script then needs its keys in one group, as it always does with slices.
  void confine_scripts() { confines_scripts_ = true; }
  /// Adds a service whose hold() has returned true. Any other lies in the first partition.
  void divide(std::uint8_t id, const OwnedService& service, const PartitionStarts& starts);
  /// Returns null for a service that is not divided.
  const OwnedService* divided(std::uint8_t id) const {
    return id < services_.size() ? services_[id].service : nullptr;
  }
  KeyClasses classes_in(consensus::PartitionMask partitions, std::uint8_t service) const;

  /// A malformed command needs the first partition.
  PartitionNeeds needs(std::uint8_t service, std::span<const std::byte> body) const;
  PartitionNeeds needs(const AtomicHead& head, std::span<const AtomicCommand> parts) const;

 private:
  struct Divided {
    const OwnedService* service = nullptr;
    PartitionStarts starts;
  };

  PartitionNeeds needs_of_part(const AtomicCommand& part) const;
  bool may_need_more(const AtomicCommand& part) const;

  bool has_slices_;
  bool confines_scripts_;
  std::vector<Divided> services_;
};

}  // namespace annulus::statemachine
