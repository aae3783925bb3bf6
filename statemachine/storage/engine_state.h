// The replicated state that belongs to no service: sessions, cached answers, the memory limits, the
// versions, the tag rules, the enforced settings, the credit that groups share, and the partitions
// that the replica holds. Only saving is possible while workers execute.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "consensus/membership/partitions.h"
#include "statemachine/batch/enforced_settings.h"
#include "statemachine/batch/shared_credit.h"
#include "statemachine/batch/tagged_service.h"
#include "statemachine/service.h"
#include "statemachine/sessions/answer_cache.h"
#include "statemachine/sessions/session_directory.h"
#include "statemachine/storage/image_copy.h"
#include "statemachine/storage/version_history.h"

namespace annulus::statemachine {

/// A memory limit that a replica has reported or an operator has requested.
struct LimitEntry {
  u64le bytes;
  u32le replica;  // the node that reported it; 0 for an operator's request
  std::uint8_t service;
  std::array<std::uint8_t, 3> zero;
};
static_assert(sizeof(LimitEntry) == 16);
constexpr std::size_t kLimitEntriesMax = 128;

class EngineState {
 public:
  using Held = consensus::PartitionBoard::Held;

  EngineState(const SessionOptions& options, std::span<Service* const> services)
      : sessions(options), answers(services, sessions.floors(), options.bytes_max()) {}

  /// Makes it the state of a new cluster.
  void clear();
  /// `recompute` reads the pieces of long commands instead of using their maintained hash.
  std::uint64_t hash(bool recompute);

  /// Begins to write what the sequencer owns now to `stream`, for a root. The state may change
  /// meanwhile. The answers of the key classes are stored with those. No save may be under way.
  void begin_save(std::vector<std::byte>& stream);
  bool is_saving() const { return saved_ != nullptr; }
  /// Writes about `bytes_max` more, but at most 256 KiB.
  void continue_save(std::size_t bytes_max);
  void finish_save();
  /// Saves in one step.
  std::vector<std::byte> save();
  /// Loads what was saved, after clear().
  Status load(std::span<const std::byte> saved);
  /// Makes a saved state fit for a new cluster, whose members have been through no merge.
  static void forget_merges(std::span<std::byte> saved);
  /// The partitions of a saved state.
  static consensus::PartitionMask partitions_in(std::span<const std::byte> saved);
  /// The versions that are active in a saved state. They can be read whatever its feature level is.
  static consensus::Versions versions_in(std::span<const std::byte> saved);
  static VersionHistory history_in(std::span<const std::byte> saved);
  static TagRuleSet tag_rules_in(std::span<const std::byte> saved);

  SessionDirectory sessions;
  AnswerCache answers;
  Held held{consensus::kAllPartitions};
  std::uint16_t merges = 0;  // of groups of replicas, in the whole cluster
  /// Another group has taken its partitions, and it stays as it was at that instance.
  bool is_given = false;
  std::vector<LimitEntry> limits;
  VersionHistory versions;
  TagRuleSet tag_rules;
  TagRuleFence fence;
  EnforcedSettings settings;
  SharedCredit credit;

 private:
  bool parse(std::span<const std::byte> stream);

  // The save that is under way.
  std::vector<std::byte>* saved_ = nullptr;
  ImageCopy saved_pieces_;  // and the unordered writes, which precede them
  std::vector<std::byte> saved_answers_;
};

}  // namespace annulus::statemachine
