#include "tests/chaos/plan.h"

#include <algorithm>
#include <cmath>

#include "dataplane/result.h"

namespace annulus::chaos {

Settings draw_settings(std::uint64_t seed, std::uint32_t partitions) {
  bench::Random random(bench::Random::mix(seed));
  const auto one_or_more = [&](std::uint64_t odds) {
    return static_cast<std::uint32_t>(random.below(odds) == 0 ? 2 + random.below(2) : 1);
  };
  Settings settings{
      .partitions = one_or_more(4), .workers = one_or_more(2), .proxy_threads = one_or_more(2)};
  if (partitions != 0) settings.partitions = partitions;
  for (const char* stage : {"transport", "storage", "receiver"}) {
    if (random.below(3) == 0) settings.stages.emplace_back(stage);
  }
  if ((seed & 8U) != 0) settings.stages.emplace_back("sender");
  settings.notifications = random.below(3) == 0;
  constexpr const char* kReads[] = {"ordered", "index", "lease", "lease"};
  settings.reads = kReads[random.below(std::size(kReads))];
  settings.replay_mb = one_or_more(2);
  settings.hash_tags = random.below(3) != 0 && settings.partitions == 1;
  settings.caching = (seed & 2U) != 0;
  // The ticks of an entity service never let the cluster be idle, so half of the seeds have none.
  settings.entities = (seed & 4U) != 0;
  settings.users = random.below(2) == 0;
  settings.races = random.below(2) == 0;
  return settings;
}

void add_everything(std::uint64_t seed, double transactions, Settings& settings) {
  constexpr const char* kPolicies[] = {"volatile-lru", "volatile-lfu", "volatile-random",
                                       "volatile-ttl"};
  // The transactions' keys have no TTL, so they stay. Each adds about half of this many bytes.
  constexpr double kBytesPerTransaction = 40;
  settings.workers = std::max(settings.workers, 2U);
  settings.notifications = settings.always_speculates = settings.entities = settings.users = true;
  settings.races = true;
  settings.reads = "lease";
  settings.eviction_policy = kPolicies[bench::Random(~seed).below(std::size(kPolicies))];
  settings.memory_mb = 16 + static_cast<std::uint32_t>(transactions * kBytesPerTransaction / 1e6);
}

std::string describe(const Settings& settings) {
  std::string text = "partitions " + std::to_string(settings.partitions) + ", workers " +
                     std::to_string(settings.workers) + ", proxy threads " +
                     std::to_string(settings.proxy_threads) + ", reads " + settings.reads;
  if (settings.caching) text += ", caching clients";
  for (const std::string& stage : settings.stages) text += ", " + stage + " stage";
  if (settings.hash_tags) text += ", hash tags";
  if (settings.entities) text += ", entities";
  if (settings.users) text += ", users";
  if (settings.races) text += ", racing";
  if (settings.backup) text += ", backup";
  if (settings.memory_mb != 0) {
    text += ", " + settings.eviction_policy + " at " + std::to_string(settings.memory_mb) + " MiB";
  }
  return text + (settings.notifications ? ", notifications" : "");
}

std::span<const FaultType> fault_types() {
  using enum FaultKind;
  using enum Requirement;
  static constexpr FaultType kTypes[] = {
      {kKill, "kill", kNone, 1},
      {kTerminate, "terminate", kNone, 1},
      {kPause, "pause", kNone, 1},
      {kKillInTurn, "kill-in-turn", kNone, 3},
      {kKillAll, "kill-all", kDisks, 3},
      {kIsolate, "isolate", kLinks, 1},
      {kDeaf, "deaf", kHub, 1},
      {kMute, "mute", kHub, 1},
      {kOneWay, "one-way", kHub, 2},
      {kNoMulticast, "no-multicast", kBridge, 1},
      {kClockAtStart, "clock-at-start", kClocks, 1},
      {kClockStep, "clock-step", kClocks, 0},
      {kBackupDown, "backup-down", kBackup, 3},
      {kBackupKill, "backup-kill", kBackup, 0},
      {kBackupPause, "backup-pause", kBackup, 0},
      {kBackupClock, "backup-clock", kBackupAndClocks, 0},
      {kLoss, "loss", kHub, 0},
      {kDelay, "delay", kHub, 0},
      {kReorder, "reorder", kHub, 0},
      {kDuplicate, "duplicate", kHub, 0},
      {kSlowDisk, "slow-disk", kMounts, 1},
      {kSlowDisks, "slow-disks", kMounts, 0},
      {kFullDisk, "full-disk", kMounts, 1},
      {kDamagedLog, "damaged-log", kDisks, 1},
      {kDamagedCheckpoint, "damaged-checkpoint", kDisks, 1},
      {kDamagedCheckpoints, "damaged-checkpoints", kDisks, 3},
  };
  return kTypes;
}

bool Fault::may_outvote_right_clocks() const {
  if (!clock || type->requirement == Requirement::kClocks) return false;
  if (type->kind == backup) return false;
  return type->disabled_servers != 1 || clock->server != servers[0];
}

bool Fault::may_lose_witnesses(bool backup_needs_server) const {
  if (type->kind == FaultKind::kKillInTurn) return backup.has_value() || backup_needs_server;
  return type->disabled_servers == kServers || type->kind == FaultKind::kSlowDisks;
}

std::string describe(const Fault& fault) {
  std::string text = std::string(fault.type->name) + ": servers";
  for (const std::uint32_t server : fault.servers) text += " " + std::to_string(server + 1);
  text += ", " + std::to_string(fault.duration / kMillisecond) + " ms, strength " +
          std::to_string(std::lround(100 * fault.strength)) + " %";
  if (fault.begins_idle) text += ", idle";
  if (fault.clock) {
    text += ", the clock of " + std::to_string(fault.clock->server + 1) + " off by " +
            std::to_string(fault.clock->offset_seconds) + " s";
  }
  for (const std::optional<FaultKind>& kind : {fault.noise, fault.backup}) {
    if (!kind || kind == fault.type->kind) continue;
    text.append(", with ").append(std::ranges::find(fault_types(), *kind, &FaultType::kind)->name);
  }
  if (fault.backup_offset_seconds == 0) return text;
  return text + ", the backup's clock off by " + std::to_string(fault.backup_offset_seconds) + " s";
}

std::array<std::uint32_t, kServers> shuffled_servers(bench::Random& random) {
  std::array<std::uint32_t, kServers> servers = {0, 1, 2};
  for (std::uint32_t i = 1; i < kServers; ++i) std::swap(servers[i], servers[random.below(i + 1)]);
  return servers;
}

Plan::Plan(std::uint64_t seed, std::vector<const FaultType*> types)
    : random_(seed),
      types_(std::move(types)),
      server_with_bad_log_(static_cast<std::uint32_t>(random_.below(kServers))) {
  CHECK(!types_.empty());
}

/// The offset lies between five seconds and ten years, in either direction.
std::int64_t Plan::draw_clock_seconds() {
  const auto seconds = static_cast<std::int64_t>(5 * std::pow(63e6, std::pow(random_.unit(), 2)));
  return random_.below(2) == 0 ? seconds : -seconds;
}

Fault Plan::next() {
  if (deck_.empty()) deck_ = types_;
  Fault fault{.type = deck_[random_.below(deck_.size())],
              .servers = shuffled_servers(random_),
              .duration = static_cast<Nanos>(50 * kMillisecond * std::pow(50, random_.unit())),
              .strength = random_.unit(),
              .seed = random_.next()};
  std::erase(deck_, fault.type);
  // A few faults outlast the deadline of commands.
  if (random_.below(20) == 0) fault.duration += 6 * kSecond;
  fault.awaits_service = random_.below(2) == 0 || fault.type->disabled_servers == 0;
  fault.begins_idle = random_.below(4) == 0 && fault.type->disabled_servers == 1 &&
                      fault.type->requirement != Requirement::kMounts;
  const FaultKind other = types_[random_.below(types_.size())]->kind;
  if (other >= FaultKind::kLoss && other <= FaultKind::kDuplicate) fault.noise = other;
  if (fault.type->kind == FaultKind::kDamagedLog) {
    std::swap(fault.servers[0], *std::ranges::find(fault.servers, server_with_bad_log_));
    // Damage to the last record looks like a torn write, so the others must first take it over.
    fault.awaits_service = true;
  }
  const bool is_of_clock = fault.type->requirement == Requirement::kClocks;
  const bool has_clocks =
      std::ranges::count(types_, Requirement::kClocks, &FaultType::requirement) != 0;
  if (is_of_clock || (has_clocks && random_.below(3) == 0)) {
    fault.clock = {fault.servers[is_of_clock ? 0 : random_.below(kServers)], draw_clock_seconds()};
  }
  for (const FaultKind kind : {other, fault.type->kind}) {
    if (kind == FaultKind::kBackupDown) fault.backup = FaultKind::kBackupKill;
    if (kind >= FaultKind::kBackupKill && kind <= FaultKind::kBackupClock) fault.backup = kind;
  }
  if (fault.backup == FaultKind::kBackupClock) fault.backup_offset_seconds = draw_clock_seconds();
  return fault;
}

}  // namespace annulus::chaos
