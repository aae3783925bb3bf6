// When a replica that starts from its disk executes new commands: policies over one restore
// (on_demand_restore.h). The state it comes to is the same.
#pragma once

#include <array>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::statemachine {

struct RecoveryMode {
  std::string_view name;
  bool whole = false;    // nothing is executed before all of the state is read back
  bool recalls = false;  // new commands may be executed before old ones, as an order log allows
  bool pulls = false;    // and those that have to wait have the old ones executed before their turn
  bool acknowledges = false;  // a blind write that has to wait is answered at once
};

constexpr std::array<RecoveryMode, 4> kRecoveryModes = {{
    {"ranges", false, true, true, true},
    {"ondemand", false, true, false},
    {"speedy", true, true, false},
    {"classic", true, false, false},
}};

/// Null if there is none of the name.
constexpr const RecoveryMode* find_recovery_mode(std::string_view name) {
  for (const RecoveryMode& mode : kRecoveryModes) {
    if (mode.name == name) return &mode;
  }
  return nullptr;
}
inline std::vector<std::string> recovery_mode_names() {
  std::vector<std::string> names;
  for (const RecoveryMode& mode : kRecoveryModes) names.emplace_back(mode.name);
  return names;
}

}  // namespace annulus::statemachine
