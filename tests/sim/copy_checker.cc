#include "tests/sim/copy_checker.h"

#include <algorithm>
#include <vector>

#include "statemachine/state_hash.h"
#include "statemachine/storage/state_image.h"

namespace annulus::sim {
namespace {

constexpr std::uint64_t kCopyBytesPerStep = 1U << 30U;

std::uint64_t hash_of_state(const statemachine::StateParts& state) {
  std::uint64_t hash = state.engine.hash(false);
  std::vector<statemachine::ContentHash> classes;
  for (const statemachine::Service* service : state.services) {
    if (service == nullptr) continue;
    classes.resize(service->key_classes());
    service->hashes(classes);
    hash = statemachine::fold_hashes(hash, classes);
  }
  return hash;
}

}  // namespace

void CopyChecker::on_copied(consensus::PartitionMask partitions, consensus::CopyMemory& copy) {
  using Outcome = statemachine::StateInstaller::Outcome;
  const consensus::StateImage image = copy.image();
  std::copy_n(copy.memory().data(), image.bytes, exchange_.memory().data());
  // A copy for the disk comes without the hashes that the installer demands.
  exchange_.image() = {
      .instance = image.instance, .bytes = image.bytes, .segments = image.segments};
  for (std::uint64_t hashed = 0; !statemachine::hash_image(exchange_, hashed, kCopyBytesPerStep);) {
  }
  statemachine::StateInstaller installer(spare_, exchange_);
  Outcome outcome = Outcome::kWorking;
  while (outcome == Outcome::kWorking) outcome = installer.step(kCopyBytesPerStep);
  if (outcome == Outcome::kRefused) {
    return failure_.set("copy: that of instance " + std::to_string(raw(image.instance)) +
                        " cannot be installed");
  }
  hashes_.emplace(std::pair(partitions, image.instance), hash_of_state(spare_));
}

void CopyChecker::compare(consensus::PartitionMask partitions, consensus::Instance instance,
                          const statemachine::StateParts& state) {
  const auto [first, end] = hashes_.equal_range({partitions, instance});
  for (auto copy = first; copy != end; ++copy, ++compared_) {
    if (copy->second == hash_of_state(state)) continue;
    failure_.set("copy: that of instance " + std::to_string(raw(instance)) +
                 " is not the result of the order up to there");
  }
}

}  // namespace annulus::sim
