// Names of keys that the key-value service keeps where a seed wants them: beside each other, or all
// in one place, as somebody may choose them who knows the hash.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::sim {

/// The eight bytes that have this hash.
std::string name_with_hash(std::uint64_t hash);

}  // namespace annulus::sim
