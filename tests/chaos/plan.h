// What a seed decides: the settings of the cluster, and the sequence of faults.
#pragma once

#include <array>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "perf/bench/load/key_chooser.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {

struct Settings {
  std::uint32_t partitions = 1;
  std::uint32_t workers = 1;
  std::uint32_t proxy_threads = 1;
  std::vector<std::string> stages;  // the optional ones
  bool caching = false;
  bool notifications = false;
  std::string reads;
  std::uint32_t replay_mb = 0;
  bool hash_tags = false;
  bool entities = false;
  bool races = false;
  bool users = false;        // They keep losing their rights.
  bool backup = false;       // Every run that can have a continuous backup has one.
  std::uint32_t groups = 1;  // as in RunOptions
  // Only --everything sets these three.
  bool always_speculates = false;
  std::string eviction_policy = {};
  std::uint32_t memory_mb = 0;
};
/// With 0 `partitions`, the seed chooses their number too.
Settings draw_settings(std::uint64_t seed, std::uint32_t partitions);
/// Turns on all features, for a run that sends so many transactions.
void add_everything(std::uint64_t seed, double transactions, Settings& settings);
std::string describe(const Settings& settings);

enum class FaultKind : std::uint8_t {
  kKill,
  kTerminate,
  kPause,
  kKillInTurn,
  kKillAll,
  kIsolate,
  kDeaf,
  kMute,
  kOneWay,
  kNoMulticast,
  kClockAtStart,
  kClockStep,
  kBackupDown,
  // These three act only on the backup, and can accompany the faults of the cluster.
  kBackupKill,
  kBackupPause,
  kBackupClock,
  // These four are the noise that can accompany any fault.
  kLoss,
  kDelay,
  kReorder,
  kDuplicate,
  // The remaining kinds act on files, and the last three damage them.
  kSlowDisk,
  kSlowDisks,
  kFullDisk,
  kDamagedLog,
  kDamagedCheckpoint,
  kDamagedCheckpoints,
};

enum class Requirement : std::uint8_t {
  kNone,
  kDisks,
  kMounts,
  kLinks,
  kHub,
  kBridge,
  kClocks,
  kBackup,
  kBackupAndClocks
};

struct FaultType {
  FaultKind kind;
  const char* name;
  Requirement requirement;
  /// So many servers, from the victim on, need not serve during the fault.
  std::uint32_t disabled_servers;
};
std::span<const FaultType> fault_types();

struct WrongClock {
  std::uint32_t server = 0;
  std::int64_t offset_seconds = 0;  // A positive one is ahead.
};

struct Fault {
  const FaultType* type = nullptr;
  std::array<std::uint32_t, kServers> servers{};  // in a random order; the first is the victim
  Nanos duration = 0;
  double strength = 0;  // from 0 to 1
  /// The fault lasts at least until the other servers have served.
  bool awaits_service = false;
  /// No client sends when the fault begins, and those of the victim stay silent until it ends.
  bool begins_idle = false;
  /// A disturbance of all links that lasts through the fault and the restarts.
  std::optional<FaultKind> noise;
  std::uint64_t seed = 0;  // for the choices that only one kind has
  /// It lasts through the fault and the restarts, and may accompany any fault.
  std::optional<WrongClock> clock = {};
  /// What happens to the backup. It lasts through the fault and the restarts.
  std::optional<FaultKind> backup = {};
  std::int64_t backup_offset_seconds = 0;  // of its clock

  /// Whether it may leave no majority of running servers with right clocks, beside a wrong one.
  bool may_outvote_right_clocks() const;
  /// Whether all acceptors may restart before the backup has got their times. A backup that talks
  /// through a local server is interrupted by that server's restart.
  bool may_lose_witnesses(bool backup_needs_server) const;
};
std::string describe(const Fault& fault);

/// Deals the types like cards, so that each occurs once before any occurs again.
class Plan {
 public:
  Plan(std::uint64_t seed, std::vector<const FaultType*> types);
  Fault next();

 private:
  std::int64_t draw_clock_seconds();

  bench::Random random_;
  const std::vector<const FaultType*> types_;
  std::vector<const FaultType*> deck_;
  /// Damage stays in a log until it is trimmed, and only a minority may have lost a record.
  const std::uint32_t server_with_bad_log_;
};

std::array<std::uint32_t, kServers> shuffled_servers(bench::Random& random);

}  // namespace annulus::chaos
