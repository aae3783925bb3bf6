#include "node/simulation/run_history.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch/router.h"

namespace annulus::tools {

void RunHistory::on_submitted(std::uint64_t client, std::string body, bool is_read) {
  calls_.push_back({.body = std::move(body), .is_read = is_read, .earliest = observed_});
  if (!is_read) writes_by_client_[client].sent.push_back(&calls_.back());
}

void RunHistory::on_answered(std::uint64_t tag, statemachine::Answer answer) {
  RecordedCall& call = calls_[tag];
  call.answer = std::move(answer);
  if (call.is_read) call.latest = order_.size();
  if (call.is_ordered) observed_ = std::max(observed_, call.latest + 1);
}

void RunHistory::on_delivery(const consensus::Delivery& delivery) {
  using consensus::DeliveryKind;
  if (delivery.kind == DeliveryKind::kProposed) {
    proposed_last_ = std::max(proposed_last_, delivery.instance);
  }
  if (delivery.kind != DeliveryKind::kDecided || delivery.instance <= decided_last_) return;
  decided_last_ = delivery.instance;
  if (delivery.value.membership()) return;
  std::uint32_t count = 0;
  CHECK(statemachine::parse_batch(delivery.bytes.bytes(), parsed_, count));
  for (const auto& command : std::span(parsed_).first(count)) {
    on_decided(delivery.value.id.epoch, command);
  }
}

/// A write may be decided several times. It counts where it first follows all earlier writes of its
/// session.
void RunHistory::on_decided(std::uint64_t client, const statemachine::Command& command) {
  const statemachine::CommandHeader& header = *command.header;
  const bool is_call =
      header.service == kSimulatedService ||
      statemachine::system_kind(command.body) == statemachine::SystemCommand::kLong;
  if (!is_call || (header.flags & statemachine::kReadOnly) != 0) return;
  ClientWrites& writes = writes_by_client_.at(client);
  if (header.sequence != writes.ordered + 1) return;
  RecordedCall& call = *writes.sent.at(writes.ordered++);
  call.earliest = call.latest = order_.size();
  call.is_ordered = true;
  order_.push_back(&call);
}

}  // namespace annulus::tools
