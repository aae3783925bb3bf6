#include "statemachine/execution/ownership.h"

#include <algorithm>
#include <numeric>

#include "dataplane/result.h"

namespace annulus::statemachine {

namespace {
/// What a command weighs. A class that none came for weighs one, so that these are spread, too.
constexpr std::uint64_t kCommandWeight = 64;
/// Moving less than this part of the load is not worth the wait for all workers.
constexpr std::uint64_t kLeastMoved = 32;
}  // namespace

Ownership::Ownership(std::uint32_t key_classes, std::uint32_t workers)
    : owners_(key_classes), planned_(key_classes), load_(key_classes) {
  CHECK(key_classes > 0 && workers > 0 && workers <= 256);
  for (std::uint32_t i = 0; i < key_classes; ++i) {
    owners_[i] = static_cast<std::uint8_t>(std::uint64_t{i} * workers / key_classes);
  }
}

KeyClasses Ownership::classes_of(std::uint32_t owner) const {
  const auto [begin, end] =
      std::equal_range(owners_.begin(), owners_.end(), static_cast<std::uint8_t>(owner));
  const auto first = static_cast<std::uint32_t>(begin - owners_.begin());
  const auto count = static_cast<std::uint32_t>(end - begin);
  return count == 0 ? KeyClasses{1, 0} : KeyClasses{first, first + count - 1};
}

bool Ownership::plan(std::span<const std::uint32_t> shares) {
  const std::uint64_t whole = std::accumulate(shares.begin(), shares.end(), std::uint64_t{0});
  const std::uint64_t load =
      load_.size() + kCommandWeight * std::accumulate(load_.begin(), load_.end(), std::uint64_t{0});
  std::uint32_t owner = 0;
  std::uint64_t shared = shares[0];  // up to and with the owner
  std::uint64_t before = 0;          // load of the classes passed
  std::uint64_t moved = 0;
  for (std::size_t i = 0; i < load_.size(); ++i) {
    const std::uint64_t weight = 1 + kCommandWeight * load_[i];
    // Where the class's middle lies decides, so that a class that is most of the load has a worker
    // for itself.
    while (owner + 1 < shares.size() && (before + weight / 2) * whole >= shared * load) {
      shared += shares[++owner];
    }
    planned_[i] = static_cast<std::uint8_t>(owner);
    if (planned_[i] != owners_[i]) moved += weight;
    before += weight;
    load_[i] /= 2;
  }
  return moved * kLeastMoved > load;
}

}  // namespace annulus::statemachine
