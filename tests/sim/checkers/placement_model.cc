#include "tests/sim/checkers/placement_model.h"

#include "statemachine/batch/stream_mask.h"

namespace annulus::sim {

void PlacementModel::on_division(const statemachine::DivideState& division) {
  change_ = 0;
  const bool is_merge = division.merge.givers != 0;
  if (division.merge.number != merges_ + (is_merge ? 1 : 0)) return;
  borders_ |= division.borders;
  if (!is_merge) return;
  ++merges_;
  const std::uint64_t merged = raw(consensus::unpack_run(division.merge.givers)) |
                               raw(consensus::unpack_run(division.merge.takers));
  borders_ &= ~(merged & merged << 1U);
}

void PlacementModel::on_tag_command(std::span<const std::byte> body, bool is_of_replica) {
  using enum statemachine::TagRuleAction;
  const auto& head = *reinterpret_cast<const statemachine::TagRuleCommand*>(body.data());
  const bool is_next = head.number == version_ + 1;
  if (head.action == kReplace) {
    if (is_next && !is_divided()) commit({head.number, {body.begin() + sizeof head, body.end()}});
    return;
  }
  const auto& step = *reinterpret_cast<const statemachine::KeyMoveStep*>(body.data());
  if (head.action == kFence && is_next) {
    change_ = step.change;
    steps_ = 0;
    next_ = {head.number, {body.begin() + sizeof step, body.end()}};
  } else if (step.change == change_ && (!is_of_replica || step.offset == steps_)) {
    ++steps_;
    if (head.action == kCommit) commit(next_);
    if (head.action == kCancel) change_ = 0;
  }
}

void PlacementModel::commit(const statemachine::TagRuleSet& rules) {
  map_->use_tag_rules(rules);
  version_ = rules.version;
  change_ = 0;
}

bool PlacementModel::skips_writes(consensus::PartitionMask batch) const {
  return change_ != 0 || (is_divided() && statemachine::is_stream_mask(batch) &&
                          statemachine::tag_rules_version_of(batch) != version_);
}

}  // namespace annulus::sim
