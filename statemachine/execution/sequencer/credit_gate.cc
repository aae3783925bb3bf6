#include "statemachine/execution/sequencer/credit_gate.h"

#include <algorithm>
#include <bit>
#include <utility>

#include "statemachine/execution/descriptor_reader.h"

namespace annulus::statemachine {
namespace {

bool may_span_partitions(ClassId declared) {
  return declared == kSystemClass ||
         (names_partitions(declared) && !std::has_single_bit(partitions_named_by(declared)));
}

}  // namespace

bool CreditGate::is_named(std::uint64_t session) const {
  const SessionRecord* const record = context_.state.sessions.find(session);
  return record != nullptr && record->name != 0;
}

/// Such a service cannot exceed its limit, so its offers hold only if all of its writes are
/// charged. That begins with the first write that needs credit for it.
bool CreditGate::lacks_reserve(std::uint8_t service) const {
  return credit_.find(service) != nullptr && service < context_.services.size() &&
         context_.services[service] != nullptr &&
         context_.services[service]->memory_limit() == nullptr;
}

CreditGate::Verdict CreditGate::judge(const CommandHeader& header, const AtomicCommand& write) {
  const bool has_name = is_named(header.session);
  const WriteDemand& demand = finder_.find(write, has_name);
  const bool crosses = demand.crosses(context_.held_partitions());
  bool is_admitted = false;
  if (demand.needs_credit) {
    const SharedCredit::Verdict verdict = credit_.admit(write_name(header), demand.charges);
    if (verdict == SharedCredit::Verdict::kWait) return Verdict::kWait;
    is_admitted = verdict == SharedCredit::Verdict::kAdmitted;
  }
  // A group that makes all of the write's changes can decide by itself.
  const bool is_binding = demand.needs_credit && (crosses || has_name);
  if (!is_admitted) {
    for (const Charge& charge : demand.charges) {
      if (lacks_reserve(charge.service)) credit_.spend(charge);
    }
    if (is_binding) return Verdict::kNoSpace;
  }
  if (demand.needs_one_group && crosses) return Verdict::kUnbounded;
  return is_binding && demand.is_bounded ? Verdict::kCredited : Verdict::kOrdinary;
}

bool CreditGate::holds_back(const CommandHeader& write) {
  return credit_.hold_back(write_name(write), context_.state.sessions.find(write.session)->next);
}

CreditGate::Review CreditGate::review(std::span<const std::byte> batch, const BatchIndex& index) {
  const auto has_name = [this](const SessionRun& run) {
    return run.count != 0 && is_named(run.session);
  };
  const auto charges_all = [this](const CreditAccount& each) {
    return lacks_reserve(each.service);
  };
  if (std::ranges::any_of(index.runs, has_name) ||
      std::ranges::any_of(credit_.accounts(), charges_all)) {
    return Review::kClassifier;
  }
  if (!index.footer.has_undeclared()) return Review::kNothing;
  charges_.clear();
  credited_.clear();
  std::uint32_t offset = sizeof(BatchHeader);
  for (std::uint32_t i = 0; i < index.entries.size(); ++i) {
    const IndexEntry entry = index.entries[i];
    const std::uint32_t begin = std::exchange(offset, offset + entry.bytes());
    if (!may_span_partitions(entry.id()) || entry.run() >= index.runs.size()) continue;
    const Task task{.header = command_at(batch.first(index.commands_end), begin, entry.bytes())};
    if (task.header == nullptr || is_read(*task.header)) continue;
    const WriteDemand& demand = finder_.find({task.header->service, task.command().body}, false);
    // All groups take the same path, because the classifier does not notice a wrong index.
    if (demand.needs_one_group) return Review::kClassifier;
    if (!demand.needs_credit) continue;
    for (const Charge& charge : demand.charges) add_charge(charges_, charge);
    if (demand.is_bounded && demand.crosses(context_.held_partitions())) credited_.push_back(i);
  }
  if (charges_.empty() && credited_.empty()) return Review::kNothing;
  // If the credit covers the sum, judge() would admit each of the writes.
  return credit_.covers(charges_) ? Review::kCredit : Review::kClassifier;
}

void CreditGate::take_reviewed(Descriptor& descriptor) {
  for (const Charge& charge : charges_) credit_.spend(charge);
  for (SharedCommand& command : descriptor.shared) {
    command.is_credited = std::ranges::binary_search(credited_, command.index);
  }
}

}  // namespace annulus::statemachine
