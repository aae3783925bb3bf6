#include "tests/sim/faults/damaged_roots.h"

#include <algorithm>
#include <array>

namespace annulus::sim {
namespace {

TestbedOptions with_short_logs(std::uint32_t replicas, const std::string& mode, std::uint64_t seed,
                               const recovery::TransferOptions& transfer) {
  TestbedOptions options{.clients = 2, .replicas = replicas, .log_blocks = 2'048, .seed = seed};
  options.recovery.mode = mode;
  options.recovery.transfer = transfer;
  return options;
}

}  // namespace

DamagedRoots::DamagedRoots(std::uint32_t replicas, const std::string& recovery_mode,
                           std::uint64_t seed, const recovery::TransferOptions& transfer)
    : rng_(seed),
      bed_(with_short_logs(replicas, recovery_mode, seed, transfer)),
      by_age_(bed_.replicas()) {
  const auto held = [this](std::uint32_t host) {
    return bed_.counter(host, "checkpoint", "held_instance");
  };
  // Starting replicas read each other's checkpoints, which would make them keep their tails.
  bed_.run_for(250 * kMillisecond);
  bed_.start(1, {.value_bytes = 8'000, .keys = 8, .per_second = 1'000});
  // Each new client adds keys of its own, so no two checkpoints have the same data.
  for (int round = 0; round < 18; ++round) {
    if (round == 14) bed_.restart_client(1);
    bed_.restart_client(0);
    if (!bed_.run_until([this] { return bed_.client(0).ready(); }, kSecond)) break;
    bed_.start(0, {.value_bytes = 16, .keys = 4, .commands = 4});
    bed_.run_for(50 * kMillisecond);
  }
  bed_.run_for(100 * kMillisecond);
  std::ranges::stable_sort(by_age_, std::greater(), held);
  for (const std::uint32_t host : by_age_) roots_.emplace(host, bed_.stored_root(host));
  expected_ = class_hashes(by_age_[0]);
}

std::vector<statemachine::ContentHash> DamagedRoots::class_hashes(std::uint32_t host) {
  std::vector<statemachine::ContentHash> hashes(bed_.service(host).key_classes());
  bed_.service(host).hashes(hashes);
  return hashes;
}

void DamagedRoots::damage(std::uint32_t host, std::uint32_t unit) {
  const recovery::StoredUnit& stored = root(host).units[unit];
  std::vector<recovery::Extent> extents = stored.image;
  extents.insert(extents.end(), stored.pieces.begin(), stored.pieces.end());
  if (extents.empty()) return;
  const std::uint64_t at = extents[rng_.below(extents.size())].end() - 1;
  std::array<std::byte, recovery::kBlockBytes> block{};
  bed_.platter(host)->read(at - at % block.size(), block);
  block[at % block.size()] ^= std::byte{1};
  bed_.platter(host)->write(at - at % block.size(), block);
}

void DamagedRoots::write_more_and_cut_power() {
  constexpr std::uint64_t kWrites = 128;
  for (const std::uint32_t host : by_age_) {
    bed_.platter(host)->quality = {.latency_min = 60 * kSecond, .latency_max = 60 * kSecond};
  }
  bed_.start(1, {.value_bytes = 8'000, .keys = 8, .commands = kWrites, .per_second = 2'000});
  bed_.run_for(200 * kMillisecond);
  CHECK(bed_.client(1).answered() == kWrites);
  expected_ = class_hashes(by_age_[0]);
  for (const std::uint32_t host : by_age_) bed_.platter(host)->quality = {};
  cut_power();
}

void DamagedRoots::cut_power() {
  for (const std::uint32_t host : bed_.nodes()) bed_.stop_node(host);
  for (const std::uint32_t host : bed_.nodes()) bed_.start_node(host);
}

std::string DamagedRoots::await_states(Nanos limit) {
  const auto has_recovered = [this](std::uint32_t host) {
    const consensus::Learner& learner = bed_.learner(host).learner();
    return bed_.holds_state(host) && bed_.counter(host, "order", "recovering") == 0 &&
           bed_.counter(host, "order", "coordinator") != 0 &&
           learner.delivered_below() == learner.decided_below();
  };
  const Nanos until = bed_.now() + limit;
  do {
    if (!bed_.failure().empty()) return bed_.failure();
    if (bed_.now() > until) return "a replica does not get its state";
    bed_.run_for(100 * kMillisecond);
  } while (!std::ranges::all_of(by_age_, has_recovered));
  bed_.run_for(100 * kMillisecond);
  for (const std::uint32_t host : by_age_) {
    if (class_hashes(host) != expected_) return "a replica has other data than before";
    if (bed_.counter(host, "comparison", "differing") != 0) return "the replicas differ";
  }
  return bed_.failure();
}

std::string DamagedRoots::await_repair(Nanos limit) {
  if (std::string wrong = await_states(limit); !wrong.empty()) return wrong;
  cut_power();
  if (std::string wrong = await_states(limit); !wrong.empty()) return "after a restart, " + wrong;
  const auto has_met_damage = [this](std::uint32_t host) {
    return bed_.counter(host, "loader", "units_retried") != 0;
  };
  return std::ranges::any_of(by_age_, has_met_damage) ? "a checkpoint is still damaged" : "";
}

}  // namespace annulus::sim
