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
#include "statemachine/partition_layout.h"

namespace annulus::statemachine {

struct TagRuleSet;

/// For clients: where commands belong, and what several partitions answer together. One core owns
/// it.
class PartitionMap {
 public:
  /// A command's place: a partition's number, or
  static constexpr std::uint32_t kSeveral = kPartitionsMax;  // each does its part
  static constexpr std::uint32_t kNowhere = kSeveral + 1;    // it needs keys of several at once
  // All groups execute a command without keys. With the next two places, one group's answer counts.
  static constexpr std::uint32_t kAnyGroup = kNowhere + 1;
  static constexpr std::uint32_t answered_by(std::uint32_t partition) {
    return 2 * kPartitionsMax + partition;
  }

  /// `services` by id, `starts` likewise; they are asked, and execute nothing. A service
  /// without starts is not divided. For `has_slices`, see PartitionLayout.
  PartitionMap(std::uint32_t partitions, std::vector<std::unique_ptr<Service>> services,
               const std::vector<PartitionStarts>& starts, bool has_slices = false);

  std::uint32_t partitions() const { return partitions_; }
  const PartitionLayout& layout() const { return layout_; }
  void confine_scripts() { layout_.confine_scripts(); }
  std::uint32_t place(std::uint8_t service, std::span<const std::byte> body) const;

  /// The service to which tag rules apply, or 0.
  std::uint8_t tagged_service() const { return tagged_service_; }
  Service* service(std::uint8_t id) { return services_[id].get(); }
  std::uint16_t tag_rules_version() const { return tag_rules_version_; }
  /// Places keys by these rules from now on, unless they are malformed.
  void use_tag_rules(const TagRuleSet& rules);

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
  /// `parts`: of all partitions that it needs, each once, the lowest first.
  Answer merge(std::uint8_t service, std::span<const std::byte> body, std::span<const Part> parts,
               std::uint32_t reply_bytes_max = kReplyBytesMax);
  /// Gives back the memory that a long answer has taken. The answer is not valid after that.
  void release();

 private:
  Answer merge_one(std::uint8_t service, std::span<const std::byte> body,
                   std::span<const PartAnswer> parts);
  Answer merge_group(std::span<const std::byte> body, std::span<const Part> parts);

  const std::uint32_t partitions_;
  const std::vector<std::unique_ptr<Service>> services_;
  PartitionLayout layout_;
  std::uint8_t tagged_service_ = 0;
  std::uint16_t tag_rules_version_ = 0;
  std::unique_ptr<std::byte[]> scratch_;  // an answer that is put together
  std::uint32_t scratch_bytes_ = kReplyBytesMax;
  std::uint32_t reply_bytes_max_ = kReplyBytesMax;  // of the present merge()
  std::vector<std::byte> group_;                    // of an atomic group
  std::vector<PartAnswer> answers_;
};

}  // namespace annulus::statemachine
