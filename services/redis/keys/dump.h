// Reads a key of any size in pieces, for DUMP.PIECE and for snapshots.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/redis/keyspace.h"

namespace annulus::statemachine::kv::redis {

/// As in SCAN, this cursor stands for both the beginning and the end.
constexpr std::string_view kOuterCursor = "0";

struct KeyPiece {
  std::string next_cursor;
  std::int64_t expiry_ms = -1;  // as PEXPIRETIME has it
  std::string payload = {};
};

/// The key exists, and has that type. Returns nothing if the cursor is invalid.
std::optional<KeyPiece> dump_key_piece(Keyspace& keys, std::string_view key, KvType type,
                                       std::string_view cursor);

}  // namespace annulus::statemachine::kv::redis
