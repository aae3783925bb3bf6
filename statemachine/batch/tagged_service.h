// Tag rules change the key classes of some keys. The engine orders and stores the rules, but only
// the service reads their bytes. A batch names the version that its client has used
// (stream_mask.h), and a replica that has another version sends its rules with the reply.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/batch.h"

namespace annulus::statemachine {

class KeyMove;

constexpr std::size_t kTagRuleBytesMax = 4'096;

/// A reply entry with this status answers no command, and holds an encoded TagRuleSet. If that has
/// the version which the batch names, the batch has met a fence or lacks credit (shared_credit.h),
/// and is to be sent again. Otherwise no write of the batch has been executed before.
constexpr CommandStatus kOtherTagRules{98};

struct TagRuleSet {
  std::uint16_t version = 0;  // It is 0 if there has never been a rule.
  std::vector<std::byte> bytes = {};

  bool operator==(const TagRuleSet&) const = default;

  std::vector<std::byte> encode() const;
  static std::optional<TagRuleSet> decode(std::span<const std::byte> encoded);
};

/// While the rules change in several groups, this fence stops all ordered commands of services.
struct TagRuleFence {
  struct Head {
    u64le change{};      // It is 0 if there is no fence.
    u32le steps{};       // that the change has taken
    u32le timeout_ms{};  // The replicas cancel a change that takes no step for this long.
  };

  Head head;
  std::vector<std::byte> rules;
  std::vector<std::byte> carried;  // the keys that change their group

  bool is_up() const { return head.change != 0; }
};

enum class TagRuleAction : std::uint8_t {
  kList = 1,  // The reply is the encoded TagRuleSet.
  /// Replaces the rules. The status is kRefused unless `number` follows the present version, and
  /// kOtherPartition unless one group of replicas holds everything.
  kReplace = 2,
  kMeasure = 3,  // See TaggedService::measure_tag_rules(). `number` is the first class.
  // The other actions have a KeyMoveStep (key_move.h). They get kRefused if the fence is not
  // theirs.
  /// Begins a change to the rules that follow, in place of any other. `number` is as in kReplace,
  /// and `amount` is the fence's timeout.
  kFence = 4,
  kSummarize = 5,  // The group of the slice `number` replies with its KeyMoveSummary.
  kRead = 6,       // That group replies with `amount` bytes of its leaving keys, from `offset` on.
  kCarry = 7,      // Appends the bytes that follow to the `offset` bytes that are carried so far.
  kCommit = 8,     // Completes the change, if `offset` bytes have been carried.
  /// Ends the change without effect. A replica proposes this without a session, and it then applies
  /// only if the change has taken `offset` steps.
  kCancel = 9,
};

/// The bytes of some rules follow.
struct TagRuleCommand {
  SystemCommand kind = SystemCommand::kTagRules;
  TagRuleAction action{};
  u16le number{};
  u32le zero{};
};
static_assert(sizeof(TagRuleCommand) == 8);

/// What one rule matches in the classes below `class_next`, from the first one that was asked for.
struct MeasuredTagRule {
  u64le keys{};
  u64le bytes{};
  u64le class_next{};
};

/// Its methods are called while no command is executed.
class TaggedService {
 public:
  /// Routes by these rules from now on, and moves the keys that the service has. Returns false, and
  /// changes nothing, if the rules are malformed.
  virtual bool use_tag_rules(const TagRuleSet& rules) = 0;
  /// Finds the keys that these rules would move. Returns null if it cannot apply the rules.
  virtual std::unique_ptr<KeyMove> plan_move(const TagRuleSet& rules) = 0;
  /// Searches as many classes as a short pause allows. The result is empty if the rules are
  /// malformed, or if another group of replicas holds the first class.
  virtual std::vector<MeasuredTagRule> measure_tag_rules(std::span<const std::byte> rules,
                                                         std::uint32_t first_class) const = 0;

 protected:
  ~TaggedService() = default;
};

}  // namespace annulus::statemachine
