// Gives a client's batches and counters to its ClientReporter, which tells the replicas.
#pragma once

#include <array>
#include <utility>

#include "consensus/proposer/proposer.h"
#include "consensus/proposer/reader.h"
#include "statemachine/client/batch_builder.h"

namespace annulus::statemachine {

/// Returns when to call it again.
inline Nanos report_if_due(ClientContext& context, const dataplane::Histogram& latency, Nanos now) {
  if (!context.options.reports_load) return kNever;
  const consensus::ClientReporter::Totals totals{
      context.counters[ClientCounter::kCompletions].get(),
      context.counters[ClientCounter::kOutcomeUnknown].get()};
  if (const Nanos due = context.reporter.report_at(totals); now < due) return due;
  context.reserve_effects(now);
  context.reporter.report(totals, latency, now, context.effects);
  return kNever;
}

/// The batch has all of its answers, and is still in flight for the proposer or the reader.
inline void trace_if_wanted(ClientContext& context, const PendingBatch& batch,
                            const consensus::Proposer& proposer, const consensus::Reader& reader,
                            Nanos now) {
  const std::uint64_t sequence = batch.sequence;
  const bool is_unordered = consensus::Reader::reads(sequence);
  const PendingCommand& first = batch.commands.front();
  if (first.kind != PendingCommand::Kind::kCommand ||
      !context.reporter.wants_trace(is_unordered, batch.count(), first.submitted, now)) [[likely]] {
    return;
  }
  consensus::ClientReporter::Batch traced{{context.options.node, context.options.epoch, sequence},
                                          is_unordered,
                                          batch.count(),
                                          first.submitted};
  constexpr std::array kHoldNames{"", "burst", "cost", "order", "room"};
  const HoldReason hold = first.held_for != HoldReason::kNone ? first.held_for : batch.held_for;
  traced.held_for = kHoldNames[std::to_underlying(hold)];
  if (is_unordered) {
    traced.first_sent = reader.first_sent_at(sequence);
    traced.last_sent = reader.sent_at(sequence);
  } else {
    traced.last_sent = proposer.sent_at(sequence);
    const bool is_retry = batch.reordered || proposer.repeated(sequence);
    traced.first_sent = is_retry ? first.submitted : traced.last_sent;
    if (batch.reordered && !consensus::Reader::reads(batch.first_sequence)) {
      traced.first_sequence = batch.first_sequence;
    }
    traced.coordinator = proposer.target();
    const auto& replicas = context.configuration.learners;
    if (!proposer.is_unqueried(sequence) && proposer.replier(sequence) < replicas.size()) {
      traced.named_replica = replicas[proposer.replier(sequence)].id;
    }
  }
  context.reserve_effects(now);
  context.reporter.trace(traced, now, context.effects);
}

}  // namespace annulus::statemachine
