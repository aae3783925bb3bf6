// Gives bytes the type that the C libraries for cryptography take. Only their wrappers use it.
#pragma once

#include <cstddef>
#include <cstdint>

namespace annulus::dataplane::auth {

inline const std::uint8_t* octets(const std::byte* bytes) {
  return reinterpret_cast<const std::uint8_t*>(bytes);
}
inline std::uint8_t* octets(std::byte* bytes) { return reinterpret_cast<std::uint8_t*>(bytes); }

}  // namespace annulus::dataplane::auth
