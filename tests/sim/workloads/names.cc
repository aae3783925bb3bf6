#include "tests/sim/workloads/names.h"

#include <bit>
#include <cstring>
#include <span>

#include "dataplane/hash.h"
#include "dataplane/result.h"

namespace annulus::sim {
namespace {

// What XXH3 does with eight bytes: it combines them with a constant, and mixes the word in steps
// that can each be taken back.
constexpr std::uint64_t kFactor = 0x9fb21c651e98df25;

constexpr std::uint64_t inverse_of(std::uint64_t odd) {
  std::uint64_t inverse = odd;  // right in three bits; each step doubles them
  for (int i = 0; i < 5; ++i) inverse *= 2 - odd * inverse;
  return inverse;
}
static_assert(kFactor * inverse_of(kFactor) == 1);

std::uint64_t unmix(std::uint64_t word) {
  constexpr std::uint64_t kInverse = inverse_of(kFactor);
  word ^= word >> 28 ^ word >> 56;
  word *= kInverse;
  word ^= (word >> 35) + 8;
  word *= kInverse;
  // The first step, taken 64 times, changes nothing: 63 times more take it back.
  for (int i = 0; i < 63; ++i) word ^= std::rotl(word, 49) ^ std::rotl(word, 24);
  return word;
}

std::uint64_t hash_of(std::uint64_t word) {
  return dataplane::hash_bytes(std::as_bytes(std::span{&word, 1}));
}

}  // namespace

std::string name_with_hash(std::uint64_t hash) {
  // The constant is what zeros are turned into. The hash reads the halves in the other order.
  const std::uint64_t word = std::rotl(unmix(hash) ^ unmix(hash_of(0)), 32);
  CHECK(hash_of(word) == hash);
  std::string name(sizeof word, '\0');
  std::memcpy(name.data(), &word, sizeof word);
  return name;
}

}  // namespace annulus::sim
