// The number by which a client and a service both know one write.
#pragma once

#include <cstdint>

namespace annulus::statemachine {

/// The multiplier keeps the sequences of different sessions far apart.
constexpr std::uint64_t write_id_of(std::uint64_t session, std::uint64_t sequence) {
  return session * 0x9e3779b97f4a7c15 + sequence;
}

}  // namespace annulus::statemachine
