// Which keys must stay in one group of replicas, because commands have combined them. Commands that
// draw a border, or remove a tag rule, check this first. It collects the replicas' records, and
// proposes the tag rules that are missing.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "node/config.h"
#include "tools/cli/cluster/tag_commands.h"

namespace annulus::tools {

/// Keys that belong together, and that no rule keeps together yet.
struct CombinedLine {
  /// The rule that would do so. It has no patterns if no rule can, as for SWAPDB.
  statemachine::kv::TagRule rule;
  std::string application;  // "Celery", "Sidekiq", "BullMQ", or empty
  std::string command;      // such as "EVALSHA"
  std::uint64_t count = 0;  // an estimate, since frequent commands are sampled
  std::uint64_t age_s = 0;  // of the last such command
  /// It names the service and some patterns if the line is about entities, which no rule covers.
  std::string entities{};
};

/// Works like size_tag_rules().
using MeasureRules = std::function<Result<std::vector<TagRuleSize>>(const std::vector<TagRule>&)>;
/// By the pattern of a family, the size of its keys that no command is known to combine.
using FamilySizes = std::map<std::string, TagRuleSize>;

struct CombinedKeys {
  std::vector<CombinedLine> lines;  // the most frequent first
  /// How far back the longest record reaches.
  std::uint64_t reach_s = 0;
  /// A record was full, so lines may be missing.
  bool has_overflowed = false;
  /// The replicas that gave no record. Reads that only they have executed are missing.
  std::vector<std::string> silent_replicas;
  /// The services that a split divides, but that keep no record.
  std::vector<std::string> unchecked_services;
  /// The lines cover only a part of these families.
  FamilySizes too_large;

  /// Whether no known command would be refused at a border.
  bool is_safe() const { return lines.empty() && !has_overflowed; }
  /// Whether is_safe() would be true with proposed_rules().
  bool do_rules_suffice() const;
  std::vector<statemachine::kv::TagRule> proposed_rules() const;
};

/// Asks all replicas, which takes a few seconds at most, and leaves out what `rules` cover. To
/// check the removal of a rule, pass the others. It fails if some group gives no record. With
/// `measure` it proposes whole families of keys, and otherwise only the recorded patterns.
Result<CombinedKeys> find_combined_keys(const Config& config,
                                        const std::vector<statemachine::kv::TagRule>& rules,
                                        const MeasureRules& measure = {});

/// Whole lines for the operator: a heading and the table, or that nothing was found, and then how
/// far back the records reach and what they may lack. The caller adds the remedy.
std::string combined_keys_text(const CombinedKeys& found);
/// The part of that text which names the families that are too large.
std::string large_families_text(const CombinedKeys& found);

}  // namespace annulus::tools
