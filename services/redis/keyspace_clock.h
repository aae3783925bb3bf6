// The time for a Translation on a replica.
#pragma once

#include "services/redis/keyspace.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {

class KeyspaceClock final : public SenderClock {
 public:
  explicit KeyspaceClock(const Keyspace& keys) : keys_(keys) {}

  std::int64_t now_ms() override { return static_cast<std::int64_t>(keys_.now()); }
  std::int64_t offset_ms() override { return keys_.clock_offset(); }
  bool is_wrong() override { return false; }

 private:
  const Keyspace& keys_;
};

}  // namespace annulus::statemachine::kv::redis
