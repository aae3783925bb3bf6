// Lets a command pass the memory limits of the services that allow it, and then executes the writes
// by which they free that memory again (MemoryLimit::begin_overdraft()). The first worker uses it
// for commands that have no memory set aside, while the others wait.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "statemachine/execution/memory_limit.h"
#include "statemachine/execution/worker/service_caller.h"

namespace annulus::statemachine {

class Overdrafts {
 public:
  Overdrafts(const std::vector<Service*>& services, ServiceCaller& caller);

  bool are_allowed() const {
    return std::ranges::any_of(limits_, &MemoryLimit::allows_overdraft, &Limited::limit);
  }
  void begin();
  /// Call it once the command is answered and recorded, so that the tails have it first.
  void repay(const AtomicCommand& command);

 private:
  struct Limited {
    std::uint8_t service = 0;
    MemoryLimit* limit = nullptr;
  };

  ServiceCaller& caller_;
  std::vector<Limited> limits_;
  std::vector<std::byte> body_;
};

}  // namespace annulus::statemachine
