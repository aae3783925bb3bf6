// Follows the credit of a divided cluster through the decided order, and so tells the replay at
// which of its appearances a write to several groups takes effect. It uses the product's rules, but
// the witness that results is checked against the independent sequential model.
#pragma once

#include <cstdint>
#include <optional>

#include "statemachine/batch/shared_credit.h"
#include "statemachine/partition_map.h"

namespace annulus::sim {

class CreditModel {
 public:
  enum class Fate : std::uint8_t { kExecuted, kWaits, kLacksMemory, kCrossesBorder };

  /// The map is null if the state is not divided.
  explicit CreditModel(statemachine::PartitionMap* map);

  statemachine::SharedCredit& credit() { return credit_; }
  /// Takes the next write of a session without a name. `borders` are as in DivideState.
  Fate judge(const statemachine::WriteName& name, const statemachine::AtomicCommand& write,
             std::uint64_t borders);

 private:
  statemachine::SharedCredit credit_;
  std::optional<statemachine::DemandFinder> finder_;
};

}  // namespace annulus::sim
