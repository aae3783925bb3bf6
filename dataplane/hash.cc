#include "dataplane/hash.h"

#include <array>
#include <utility>

#include "dataplane/simd/hash_wide.h"

#define XXH_INLINE_ALL
#include <xxhash.h>

namespace annulus::dataplane {
namespace {

/// XXH3 has a method of its own for input up to each of these sizes.
constexpr std::size_t kShortBytes = 16;
constexpr std::size_t kMediumBytes = 128;
/// Shorter ones gain nothing.
constexpr std::size_t kWideFrom = 2'048;

const bool wide = hash_wide_supported();

/// XXH3 derives a secret from the seed for each long input. Reading what it has just written makes
/// it wait for all earlier stores, but the seed of an entry is usually that of the one before.
struct LastSecret {
  std::uint64_t seed;
  alignas(64) std::array<std::byte, XXH3_SECRET_DEFAULT_SIZE> bytes;
};
constinit thread_local LastSecret last_secret{};

[[gnu::noinline, gnu::flatten]] std::uint64_t hash_any_length(std::span<const std::byte> bytes,
                                                              std::uint64_t seed) {
  if (bytes.size() >= kWideFrom && wide) return hash_wide(bytes.data(), bytes.size(), seed);
  if (seed == 0 || bytes.size() <= XXH3_MIDSIZE_MAX) {
    return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
  }
  LastSecret& secret = last_secret;
  if (std::exchange(secret.seed, seed) != seed) {
    XXH3_generateSecret_fromSeed(secret.bytes.data(), seed);
  }
  return XXH3_64bits_withSecret(bytes.data(), bytes.size(), &secret.bytes, sizeof secret.bytes);
}

[[gnu::noinline, gnu::flatten]] std::uint64_t hash_medium(std::span<const std::byte> bytes,
                                                          std::uint64_t seed) {
  if (bytes.size() <= kShortBytes || bytes.size() > kMediumBytes) std::unreachable();
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

}  // namespace

/// Most keys are short. Knowing that, the compiler leaves out the setup that longer input needs.
[[gnu::flatten]] std::uint64_t hash_bytes(std::span<const std::byte> bytes, std::uint64_t seed) {
  if (bytes.size() > kMediumBytes) return hash_any_length(bytes, seed);
  if (bytes.size() > kShortBytes) return hash_medium(bytes, seed);
  return XXH3_64bits_withSeed(bytes.data(), bytes.size(), seed);
}

}  // namespace annulus::dataplane
