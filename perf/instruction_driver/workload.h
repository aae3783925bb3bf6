// The commands of the instruction driver, each with the reply that it must get. The workload keeps
// a sequential model of the key-value store, from which it derives those replies.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <random>
#include <vector>

#include "services/kv/kv_codec.h"

namespace annulus::perf {

struct PlannedCommand {
  std::uint8_t service = 0;
  std::uint8_t flags = 0;
  std::vector<std::byte> body;
  /// The reply that is expected with status kOk. It is unset if only the status is predictable.
  std::optional<std::vector<std::byte>> reply = std::vector<std::byte>();
};

/// Plans a request to the key-value store that has an empty reply.
PlannedCommand plan_request(std::uint8_t service, const statemachine::kv::KvRequest& request);
/// Plans a request whose reply is this number.
PlannedCommand plan_read(std::uint8_t service, const statemachine::kv::KvRequest& request,
                         std::uint64_t reply);

/// Keys and values have 8 bytes. The commands must be executed in the order in which they were
/// planned.
class Workload {
 public:
  /// With `mixed`, every write sets a TTL, every fifth update is a transaction, and the clock of
  /// the store is advanced now and then, as a proxy does it.
  Workload(std::uint8_t service, std::uint64_t keys, bool mixed);

  /// Writes every key once.
  std::vector<PlannedCommand> plan_inserts();
  /// Overwrites keys that are drawn uniformly.
  std::vector<PlannedCommand> plan_updates(std::uint64_t count);
  /// Reads every key, the number of keys, and the number of keys that have a TTL.
  std::vector<PlannedCommand> plan_checks() const;

 private:
  PlannedCommand plan_write(std::uint64_t key);

  const std::uint8_t service_;
  const bool mixed_;
  std::vector<std::uint64_t> values_;  // by key
  std::mt19937_64 random_;
  std::int64_t time_ms_ = 1'700'000'000'000;
};

}  // namespace annulus::perf
