// A state machine whose results depend on its version: each command adds that to a sum.
#pragma once

#include <string>

#include "statemachine/state_machine.h"

namespace annulus::support {

class VersionedCounter final : public statemachine::StateMachine {
 public:
  Reply execute(std::string_view /*command*/) override {
    return std::to_string(sum_ += service_version());
  }
  void save(statemachine::StateWriter& out) const override { out.put(sum_); }
  void load(statemachine::StateReader& in) override { in.get(sum_); }

 private:
  std::uint64_t sum_ = 0;
};

}  // namespace annulus::support
