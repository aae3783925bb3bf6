// How feature level 2 prices a command that a script calls. This misses much work, and serves only
// to give the scripts of that level their results. It must not change.
#pragma once

#include <cstdint>

#include "services/redis/keyspace.h"

namespace annulus::statemachine::kv::redis::lua {

class Level2CommandPrice {
 public:
  /// A command that is refused costs only this many instructions.
  static constexpr std::uint64_t kBase = 50;

  /// Construct it before the command runs, and call total() afterwards.
  Level2CommandPrice(Keyspace& keys, const CommandInfo& command, Arguments arguments);
  std::uint64_t total(std::size_t reply_bytes);

 private:
  std::uint64_t price_of_scanning();
  std::uint64_t string_bytes(const Key& key);

  Keyspace& keys_;
  const CommandInfo& command_;
  Arguments arguments_;
  std::uint64_t scanning_before_;
  std::uint64_t items_before_;
};

}  // namespace annulus::statemachine::kv::redis::lua
