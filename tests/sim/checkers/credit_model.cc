#include "tests/sim/checkers/credit_model.h"

#include <bit>
#include <vector>

#include "tests/history/model.h"

namespace annulus::sim {

CreditModel::CreditModel(statemachine::PartitionMap* map) {
  if (map == nullptr) return;
  std::vector<statemachine::Service*> services(history::kBtreeService + 1);
  services[history::kKvService] = map->service(history::kKvService);
  services[history::kBtreeService] = map->service(history::kBtreeService);
  finder_.emplace(statemachine::Router(services), map->layout());
}

/// Every group must come to this verdict (protocol.md T31).
CreditModel::Fate CreditModel::judge(const statemachine::WriteName& name,
                                     const statemachine::AtomicCommand& write,
                                     std::uint64_t borders) {
  using Verdict = statemachine::SharedCredit::Verdict;
  const statemachine::WriteDemand& demand = finder_->find(write, false);
  if (!demand.needs_credit && !demand.needs_one_group) return Fate::kExecuted;
  const std::uint64_t written = raw(demand.written);
  const std::uint64_t lowest = std::uint64_t{1} << std::countr_zero(written);
  const bool crosses = (2 * (std::bit_floor(written) - lowest) & borders) != 0;
  if (demand.needs_one_group) return crosses ? Fate::kCrossesBorder : Fate::kExecuted;
  const Verdict verdict = credit_.admit(name, demand.charges);
  if (verdict == Verdict::kWait) return Fate::kWaits;
  return verdict == Verdict::kNoSpace && crosses ? Fate::kLacksMemory : Fate::kExecuted;
}

}  // namespace annulus::sim
