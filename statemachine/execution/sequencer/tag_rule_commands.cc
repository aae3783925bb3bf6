#include "statemachine/execution/sequencer/tag_rule_commands.h"

#include <bit>
#include <utility>

namespace annulus::statemachine {
namespace {

TagRuleSet rules_after_fence(const EngineState& state) {
  return {static_cast<std::uint16_t>(state.tag_rules.version + 1), state.fence.rules};
}

}  // namespace

bool TagRuleCommands::accepts(const Command& command) const {
  return system_kind(command.body) == SystemCommand::kTagRules && command.header->flags == 0 &&
         command.body.size() >= sizeof(TagRuleCommand) && context_.tagged != nullptr &&
         context_.options.hash_tags && context_.state.versions.active().rules().can_grow();
}

Outcome TagRuleCommands::execute(const Command& command) {
  const auto& head = *reinterpret_cast<const TagRuleCommand*>(command.body.data());
  const std::span<const std::byte> rules = command.body.subspan(sizeof head);
  if (head.zero == 0 && head.action >= TagRuleAction::kFence) return take_step(command);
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
    default:
      return {CommandStatus::kMalformed, {}};
  }
}

CommandStatus TagRuleCommands::replace(TagRuleSet rules) {
  if (context_.has_other_groups()) return CommandStatus::kOtherPartition;
  if (rules.version != context_.state.tag_rules.version + 1) return CommandStatus::kRefused;
  const std::unique_ptr<KeyMove> move = context_.tagged->plan_move(rules);
  return move == nullptr ? CommandStatus::kMalformed : commit(*move, std::move(rules), {});
}

Outcome TagRuleCommands::take_step(const Command& command) {
  if (command.body.size() < sizeof(KeyMoveStep)) return {CommandStatus::kMalformed, {}};
  const auto& step = *reinterpret_cast<const KeyMoveStep*>(command.body.data());
  const std::span<const std::byte> payload = command.body.subspan(sizeof step);
  const TagRuleAction action = step.head.action;
  if (step.change == 0 || action > TagRuleAction::kCancel) return {CommandStatus::kMalformed, {}};
  if (action == TagRuleAction::kFence) return {raise_fence(step, payload), {}};
  TagRuleFence& fence = context_.state.fence;
  const bool is_outdated = command.header->session == 0 && step.offset != fence.head.steps.get();
  if (step.change != fence.head.change.get() || is_outdated) return {CommandStatus::kRefused, {}};
  if (action == TagRuleAction::kCancel) {
    fence = {};
    return {CommandStatus::kOk, {}};
  }
  fence.head.steps = fence.head.steps + 1;
  if (action == TagRuleAction::kSummarize || action == TagRuleAction::kRead) return report(step);
  if (step.offset != fence.carried.size()) return {CommandStatus::kRefused, {}};
  if (action == TagRuleAction::kCommit) {
    return {commit(planned_move(), rules_after_fence(context_.state), fence.carried), {}};
  }
  if (step.offset + payload.size() > kCarriedBytesMax) return {CommandStatus::kTooLarge, {}};
  fence.carried.insert(fence.carried.end(), payload.begin(), payload.end());
  return {CommandStatus::kOk, {}};
}

CommandStatus TagRuleCommands::raise_fence(const KeyMoveStep& step,
                                           std::span<const std::byte> rules) {
  if (!context_.options.has_slices || rules.size() > kTagRuleBytesMax ||
      step.amount > kFenceTimeoutMsMax) {
    return CommandStatus::kMalformed;
  }
  if (step.head.number != context_.state.tag_rules.version + 1) return CommandStatus::kRefused;
  TagRuleSet next{step.head.number, {rules.begin(), rules.end()}};
  move_ = context_.tagged->plan_move(next);
  if (move_ == nullptr) return CommandStatus::kMalformed;
  planned_change_ = step.change;
  context_.state.fence = {{step.change, 0, step.amount}, std::move(next.bytes), {}};
  return CommandStatus::kOk;
}

/// The groups that are not asked answer with no bytes.
Outcome TagRuleCommands::report(const KeyMoveStep& step) {
  const std::uint64_t held = raw(context_.held_partitions()) & raw(consensus::kAllSlices);
  if (step.head.number >= consensus::kSlices) return {CommandStatus::kMalformed, {}};
  if ((held >> step.head.number.get() & 1U) == 0) return {CommandStatus::kOk, {}};
  if (step.head.action == TagRuleAction::kSummarize) {
    summary_ = planned_move().summary();
    summary_.slice_next = static_cast<std::uint64_t>(std::bit_width(held));
    return {CommandStatus::kOk, std::as_bytes(std::span{&summary_, 1})};
  }
  const std::span<const std::byte> leaving = planned_move().leaving();
  if (step.amount > kMoveChunkBytesMax || std::size_t{step.offset} + step.amount > leaving.size()) {
    return {CommandStatus::kMalformed, {}};
  }
  return {CommandStatus::kOk, leaving.subspan(step.offset, step.amount)};
}

KeyMove& TagRuleCommands::planned_move() {
  const std::uint64_t change = context_.state.fence.head.change;
  if (std::exchange(planned_change_, change) != change || move_ == nullptr) {
    move_ = context_.tagged->plan_move(rules_after_fence(context_.state));
  }
  CHECK(move_ != nullptr);
  return *move_;
}

/// The fence ends even if the carried keys are damaged.
CommandStatus TagRuleCommands::commit(KeyMove& move, TagRuleSet rules,
                                      std::span<const std::byte> carried) {
  context_.storage.placements.fetch_add(1);
  const bool is_committed = move.commit(carried);
  context_.state.fence = {};
  if (!is_committed) return CommandStatus::kMalformed;
  context_.state.tag_rules = std::move(rules);
  gather_answers();
  require_images();
  return CommandStatus::kOk;
}

Nanos TagRuleCommands::poll(InternalProposal& proposal, Nanos now) {
  if (!context_.state.fence.is_up()) [[likely]] {
    move_.reset();
    return cancel_at_ = kNever;
  }
  const TagRuleFence::Head& fence = context_.state.fence.head;
  if (fence.change != timed_.change.get() || fence.steps != timed_.steps.get()) {
    // The step may have taken long since `now` was read, so the timer starts in the next turn.
    timed_ = fence;
    cancel_at_ = kNever;
    return now;
  }
  if (cancel_at_ == kNever) cancel_at_ = now + fence.timeout_ms.get() * kMillisecond;
  if (now < cancel_at_) return cancel_at_;
  const KeyMoveStep cancel{{.action = TagRuleAction::kCancel}, fence.change, fence.steps};
  if (!proposal.undecided()) proposal.propose(std::span<const KeyMoveStep>(&cancel, 1), now);
  return kNever;
}

/// A duplicate of an earlier write may now be routed to another class than the one that has its
/// answer, so the sequencer takes the answers.
void TagRuleCommands::gather_answers() {
  AnswerCache& answers = context_.state.answers;
  const auto gather = [&answers](ClassId id) {
    std::vector<std::vector<std::byte>> copies;
    answers.for_each_in(id, [&copies](const CachedAnswer& answer) {
      const auto* const first = reinterpret_cast<const std::byte*>(&answer);
      copies.emplace_back(first, first + answer.size());
    });
    answers.clear(id);
    for (const std::vector<std::byte>& copy : copies) {
      const auto& answer = *reinterpret_cast<const CachedAnswer*>(copy.data());
      answers.keep(kSequencerClass, answer, answer.reply().data());
    }
  };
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
