// The checksum of Redis's files and payloads: CRC-64 with the Jones polynomial, reflected.
#pragma once

#include <cstdint>
#include <string_view>

namespace annulus::statemachine::kv::redis::rdb {

/// `before` is the checksum of the bytes that precede these.
std::uint64_t crc64(std::string_view bytes, std::uint64_t before = 0);

}  // namespace annulus::statemachine::kv::redis::rdb
