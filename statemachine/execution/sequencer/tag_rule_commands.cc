#include "statemachine/execution/sequencer/tag_rule_commands.h"

#include <utility>

namespace annulus::statemachine {

bool TagRuleCommands::accepts(const Command& command) const {
  return system_kind(command.body) == SystemCommand::kTagRules && command.header->flags == 0 &&
         command.body.size() >= sizeof(TagRuleCommand) && context_.tagged != nullptr &&
         context_.options.hash_tags &&
         context_.state.versions.active().level() >= consensus::kGrowthLevel;
}

Outcome TagRuleCommands::execute(const Command& command) {
  const auto& head = *reinterpret_cast<const TagRuleCommand*>(command.body.data());
  const std::span<const std::byte> rules = command.body.subspan(sizeof head);
  if (head.zero != 0 || rules.size() > kTagRuleBytesMax) return {CommandStatus::kMalformed, {}};
  switch (head.action) {
    case TagRuleAction::kList:
      listed_ = context_.state.tag_rules.encode();
      return {CommandStatus::kOk, listed_};
    case TagRuleAction::kReplace:
      return {replace({head.number, {rules.begin(), rules.end()}}), {}};
    case TagRuleAction::kMeasure:
      measured_ = context_.tagged->measure_tag_rules(rules, head.number);
      return {CommandStatus::kOk, std::as_bytes(std::span{measured_})};
  }
  return {CommandStatus::kMalformed, {}};
}

CommandStatus TagRuleCommands::replace(TagRuleSet rules) {
  if (context_.has_other_groups()) return CommandStatus::kOtherPartition;
  if (rules.version != context_.state.tag_rules.version + 1) return CommandStatus::kRefused;
  context_.storage.placements.fetch_add(1);
  if (!context_.tagged->use_tag_rules(rules)) return CommandStatus::kMalformed;
  context_.state.tag_rules = std::move(rules);
  gather_answers();
  require_images();
  return CommandStatus::kOk;
}

/// A duplicate of an earlier write may now be routed to another class than the one that has its
/// answer, so the sequencer takes the answers. Those of single groups, from before a merge, are
/// dropped: a client would put them together by the wrong rules.
void TagRuleCommands::gather_answers() {
  AnswerCache& answers = context_.state.answers;
  const auto gather = [&answers](ClassId id) {
    std::vector<std::vector<std::byte>> copies;
    answers.for_each_in(id, [&copies](const CachedAnswer& answer) {
      if (answer.partitions != 0 && answer.partitions != pack_run(consensus::kAllSlices)) return;
      const auto* const first = reinterpret_cast<const std::byte*>(&answer);
      copies.emplace_back(first, first + answer.size());
    });
    answers.clear(id);
    for (const std::vector<std::byte>& copy : copies) {
      const auto& answer = *reinterpret_cast<const CachedAnswer*>(copy.data());
      answers.keep(kSequencerClass, answer, answer.reply().data());
    }
  };
  gather(kSequencerClass);
  gather(kSystemClass);
  for (std::uint32_t i = 0; answers.has_class(class_id(context_.tagged_id, i)); ++i) {
    gather(class_id(context_.tagged_id, i));
  }
}

/// A tail is replayed under the rules of its root, so none may begin before the change.
void TagRuleCommands::require_images() {
  const UnitTable& units = context_.storage.units;
  for (std::uint32_t unit = 0; context_.open_cut != nullptr && unit < units.count(); ++unit) {
    if (unit == kSystemUnit || service_of(units.name(unit)) == context_.tagged_id) {
      context_.open_cut->pieces[unit].is_incomplete = true;
    }
  }
}

}  // namespace annulus::statemachine
