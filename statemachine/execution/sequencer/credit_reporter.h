// Proposes the offers of this replica's group for the SharedCredit. It renews an offer before that
// is used up, when a write has asked for it, and when the group has much less room than it has
// offered. Replicas may differ in when and what they offer. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/sequencer/internal_proposal.h"
#include "statemachine/execution/sequencer/sequencer.h"

namespace annulus::statemachine {

class CreditReporter {
 public:
  /// All arguments outlive it.
  CreditReporter(const ExecutionContext& context, Sequencer& sequencer, InternalProposal& proposal)
      : context_(context), sequencer_(sequencer), proposal_(proposal) {}

  /// Returns false while it waits for the workers to become idle. No delivery may be taken then.
  bool resume(Nanos now) { return !context_.has_shared_credit() || report_if_due(now); }
  /// When resume() has to be called, even if nothing arrives.
  Nanos deadline() const;

 private:
  bool can_report() const;
  bool report_if_due(Nanos now);
  bool is_running_out(std::uint8_t service) const;
  bool is_too_generous(const CreditReport& report) const;
  CreditReport measure(std::uint8_t service) const;

  const ExecutionContext& context_;
  Sequencer& sequencer_;
  InternalProposal& proposal_;
  std::vector<CreditReport> reports_;
  consensus::Instance looked_at_{};    // Up to here, no offer was running out.
  consensus::Instance measured_at_{};  // The room was last measured after this instance.
  Nanos measure_from_ = 0;
};

}  // namespace annulus::statemachine
