// Reads the arguments of the commands that have "FIELDS numfields field ...". They accept the
// options of both Redis 8 and Valkey 9, and have the errors of Redis. Besides the replicas, proxies
// and the follower of a source use this to find a command's expiry time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>

#include "services/redis/command.h"

namespace annulus::statemachine::kv::redis {

struct FieldArguments {
  enum Option : std::uint8_t {
    // In HSETEX these two concern the key, and otherwise the field's expiry time.
    kNx = 1U << 0U,
    kXx = 1U << 1U,
    kGt = 1U << 2U,
    kLt = 1U << 3U,
    kFnx = 1U << 4U,
    kFxx = 1U << 5U,
    kKeepTtl = 1U << 6U,
    kPersist = 1U << 7U,
  };

  /// `arguments` fit the arity of `command`, and must outlive the result.
  static FieldArguments parse(const CommandInfo& command, Arguments arguments);
  static std::string invalid_time_error(const CommandInfo& command);

  bool has(unsigned any_of) const { return (options & any_of) != 0; }
  bool has_time() const { return time_index != 0; }

  std::string error;  // The other members are valid only if this is empty.
  Arguments fields;   // For HSETEX, each is followed by its value.
  unsigned options = 0;
  std::size_t time_index = 0;
  std::int64_t time_ms = 0;  // from 0 to kTimeMax
  std::int64_t unit_ms = 1;
  bool is_absolute = false;
};

}  // namespace annulus::statemachine::kv::redis
