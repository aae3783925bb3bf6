// Tag rules change the key classes of some keys. The engine orders and stores the rules, but only
// the service reads their bytes. A batch names the version that its client has used
// (stream_mask.h), and a replica that has another version sends its rules with the reply.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "statemachine/batch.h"

namespace annulus::statemachine {

constexpr std::size_t kTagRuleBytesMax = 4'096;

/// A reply entry with this status answers no command. It holds an encoded TagRuleSet.
constexpr CommandStatus kOtherTagRules{98};

struct TagRuleSet {
  std::uint16_t version = 0;  // It is 0 if there has never been a rule.
  std::vector<std::byte> bytes = {};

  bool operator==(const TagRuleSet&) const = default;

  std::vector<std::byte> encode() const;
  static std::optional<TagRuleSet> decode(std::span<const std::byte> encoded);
};

enum class TagRuleAction : std::uint8_t {
  kList = 1,  // The reply is the encoded TagRuleSet.
  /// Replaces the rules. The status is kRefused unless `number` follows the present version, and
  /// kOtherPartition unless one group of replicas holds everything.
  kReplace = 2,
  kMeasure = 3,  // See TaggedService::measure_tag_rules(). `number` is the first class.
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
  /// Searches as many classes as a short pause allows. The result is empty if the rules are
  /// malformed, or if another group of replicas holds the first class.
  virtual std::vector<MeasuredTagRule> measure_tag_rules(std::span<const std::byte> rules,
                                                         std::uint32_t first_class) const = 0;

 protected:
  ~TaggedService() = default;
};

}  // namespace annulus::statemachine
