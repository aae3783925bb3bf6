#include "tests/sim/workloads/key_generator.h"

#include "services/btree/btree_classes.h"
#include "tests/sim/workloads/names.h"

namespace annulus::sim {

namespace {

/// The top 8 bits of a hash are its key class, the 32 after these its place in the class. This is
/// the last class of the first half, where workers share the service out.
constexpr std::uint64_t kCrowd = 0x7f5a5a5a5a000000;
constexpr std::uint64_t kNextPlace = 1u << 24;
constexpr std::uint64_t kNextClass = std::uint64_t{1} << 56;

/// Keys whose hashes differ only in these 8 bits have the same bucket and the same tag in it.
constexpr std::uint64_t kNextInBucket = 1U << 16U;
constexpr std::uint64_t kKeysOfOneBucket = 40;  // It has 15 slots.

/// The replay looks for writers in bodies, so no key may seem to name one. And none may have a hash
/// tag, which would move it to another class.
std::string plain_name(std::uint64_t hash) {
  std::string name = name_with_hash(hash);
  while (name.find_first_of("<.{") != std::string::npos) name = name_with_hash(++hash);
  return name;
}

/// Half of all keys have the same place. The others lie beside it, or in other key classes.
std::string crowded_key(const KeySpace& space, std::uint64_t number) {
  std::uint64_t hash = kCrowd;
  if (number % 4 == 1) hash += number * kNextPlace;
  if (number % 4 == 3) hash += number * 6 * kNextClass;
  hash += static_cast<std::uint64_t>(space.letter) << 16 | number << 8;
  return plain_name(hash);
}

}  // namespace

std::string KeyGenerator::key(Rng& rng, const KeySpace& space) {
  std::uint64_t number = rng.below(kv_keys_);
  if (crowded_) {
    number = crowded_number(rng);
    if (number % 7 != 2) return crowded_key(space, number);
  }
  std::string name = space.letter + std::to_string(number);
  // Some keys are long, some exactly 8 bytes: the services treat these apart.
  if (number % 5 == 1) name.resize(8, '_');
  if (number % 7 == 2) name.resize(60 + number, '+');
  return name;
}

std::string KeyGenerator::counter(Rng& rng, const KeySpace& space) {
  return std::string("#") + space.letter + std::to_string(rng.below(4));
}

std::string KeyGenerator::colliding_key(Rng& rng, const KeySpace& space) {
  const std::uint64_t first =
      kCrowd + kNextClass + (static_cast<std::uint64_t>(space.letter) << 8U);
  return plain_name(first + rng.below(kKeysOfOneBucket) * kNextInBucket);
}

std::uint64_t KeyGenerator::btree_first(const KeySpace& space) const {
  constexpr std::uint32_t kClass = statemachine::btree::class_of(1u << 20);
  const std::uint64_t boundary = statemachine::btree::class_first(kClass + 1);
  const std::uint64_t base = crowded_ ? boundary - btree_keys_ / 2 : 0;
  return base + space.btree_first;
}

/// The hottest key moves from one key class to the next, so that workers have to rebalance. Among
/// the other keys, low numbers are more likely.
std::uint64_t KeyGenerator::crowded_number(Rng& rng) {
  constexpr std::uint64_t kStretch = 100;
  const std::uint64_t wanted_most = ++drawn_ / kStretch * 4 + 3;
  if (rng.chance(400'000)) return wanted_most % kv_keys_;
  return rng.below(1 + rng.below(kv_keys_));
}

}  // namespace annulus::sim
