#include "tests/chaos/injector.h"

#include <cmath>

#include "tests/chaos/backup/moments.h"
#include "tests/chaos/damage.h"

namespace annulus::chaos {

bool Injector::run() {
  using enum FaultKind;
  if (fault_.noise) driver_.expect(network_.disturb(*fault_.noise, fault_));
  if (fault_.backup) disturb_backup();
  driver_.set_idle(fault_.begins_idle);
  if (fault_.begins_idle) driver_.sleep(kSecond / 2);
  if (kind_ != kClockAtStart) set_clock(true);
  switch (kind_) {
    case kClockAtStart:
      stop(victim_);
      set_clock(true);
      start(victim_);
      break;
    case kClockStep:
    case kBackupKill:
    case kBackupPause:
    case kBackupClock:
      hold();
      break;
    case kKill:
    case kTerminate:
    case kDamagedLog:
    case kDamagedCheckpoint:
      restart_one();
      break;
    case kKillInTurn:
      restart_in_turn();
      break;
    case kBackupDown:
      random_.below(3) == 0 ? restart_all() : restart_in_turn();
      break;
    case kKillAll:
    case kDamagedCheckpoints:
      restart_all();
      break;
    case kPause:
      servers_.signal(victim_, SIGSTOP);
      hold();
      servers_.signal(victim_, SIGCONT);
      break;
    case kSlowDisk:
    case kSlowDisks:
    case kFullDisk:
      disturb_disks();
      break;
    default:
      driver_.expect(network_.disturb(kind_, fault_));
      hold();
  }
  driver_.set_idle(false);
  if (fault_.noise) driver_.sleep(kSecond);
  driver_.expect(network_.heal(fault_));
  if (fault_.backup) heal_backup();
  if (fault_.clock) correct_clock();
  return kind_ < kSlowDisk || effects_on_files_ != 0;
}

void Injector::hold() {
  driver_.sleep(fault_.duration);
  if (!fault_.awaits_service) return;
  driver_.await_service(
      "service during the fault",
      {fault_.servers.begin() + fault_.type->disabled_servers, fault_.servers.end()},
      fault_.type->disabled_servers == 0 ? Urgency::kNormal : Urgency::kFailover);
}

void Injector::set_clock(bool is_wrong) {
  if (!fault_.clock) return;
  const auto& [server, offset_seconds] = *fault_.clock;
  driver_.expect(servers_.clocks().set(server, is_wrong ? offset_seconds : 0));
}

/// All servers first serve with the wrong clock for a while. The next fault may make another clock
/// wrong, so this one has to be right again by then.
void Injector::correct_clock() {
  driver_.await_recovery();
  driver_.sleep(Clocks::kStepDelay + 2 * kSecond);
  set_clock(false);
  driver_.sleep(Clocks::kStepDelay);
}

void Injector::disturb_backup() {
  if (fault_.backup == FaultKind::kBackupKill) backup_.kill();
  if (fault_.backup == FaultKind::kBackupPause) backup_.set_paused(true);
  if (fault_.backup == FaultKind::kBackupClock) {
    backup_.set_clock(fault_.backup_offset_seconds);
    if (random_.below(2) == 0) {
      backup_.kill();
      backup_.start();
    }
  }
  driver_.sleep(2 * kMomentLagMax);  // The wrong times of a shorter period would go unnoticed.
}

void Injector::heal_backup() {
  if (fault_.backup == FaultKind::kBackupKill) backup_.start();
  if (fault_.backup == FaultKind::kBackupPause) backup_.set_paused(false);
  if (fault_.backup == FaultKind::kBackupClock) {
    backup_.set_clock(0);
    driver_.sleep(Clocks::kStepDelay);
  }
}

void Injector::await_end(std::uint32_t server) {
  driver_.await(client_name(server) + " to end", [&] { return servers_.check_ended(server); });
}

void Injector::stop(std::uint32_t server, int signal) {
  if (driver_.is_over()) return;
  servers_.signal(server, signal);
  await_end(server);
}

void Injector::start(std::uint32_t server, bool mounts_files) {
  if (!driver_.is_over()) driver_.expect(servers_.start(server, mounts_files));
}

void Injector::restart_one() {
  stop(victim_, kind_ == FaultKind::kTerminate ? SIGTERM : SIGKILL);
  hold();
  damage(victim_);
  start(victim_);
  if (random_.below(4) != 0) return;
  driver_.sleep(random_.below(kSecond));  // It crashes again, probably while it recovers.
  stop(victim_);
  start(victim_);
}

void Injector::restart_in_turn() {
  for (const std::uint32_t server : fault_.servers) {
    if (server != victim_) driver_.await_recovery();
    stop(server);
    driver_.sleep(fault_.duration / kServers);
    start(server);
  }
}

/// A log has another inode while it is mounted for disk faults. Its acceptor therefore takes it for
/// a copy after the mount, and rightly waits for all others, so it could not be part of a majority.
void Injector::unmount_files() {
  for (const std::uint32_t server : fault_.servers) {
    if (servers_.faulty_files(server).empty()) continue;
    stop(server);
    start(server);
    driver_.await_recovery();
    driver_.sleep(kSecond / 2);  // The acceptor records the file as its own with its next write.
  }
}

void Injector::restart_all() {
  if (kind_ == FaultKind::kKillAll) unmount_files();
  // Either the power fails at once, or the victim first falls behind.
  const bool is_staggered = random_.below(2) == 0;
  for (const std::uint32_t server : fault_.servers) {
    servers_.signal(server, SIGKILL);
    if (is_staggered) driver_.sleep(server == victim_ ? fault_.duration : 20 * kMillisecond);
  }
  for (const std::uint32_t server : fault_.servers) {
    await_end(server);
    damage(server);
  }
  const auto order = shuffled_servers(random_);
  start(order[0]);
  driver_.sleep(random_.below(kSecond));
  start(order[1]);
  driver_.sleep(random_.below(kSecond));
  if (kind_ == FaultKind::kKillAll && random_.below(2) == 0) {
    driver_.await_service("the restarted majority to serve", {order[0], order[1]});
  }
  start(order[2]);
}

void Injector::damage(std::uint32_t server) {
  if (kind_ < FaultKind::kDamagedLog || driver_.is_over()) return;
  const std::vector<std::string> files = servers_.data_files(server);
  if (kind_ == FaultKind::kDamagedLog) {
    effects_on_files_ += damage_log(files[0], random_);
    return;
  }
  const bool hits_head = kind_ == FaultKind::kDamagedCheckpoint && random_.below(3) == 0;
  for (const std::string& path : std::span(files).subspan(1)) {
    effects_on_files_ +=
        hits_head ? damage_checkpoint_head(path) : damage_key_class(path, server, random_);
  }
}

void Injector::disturb_disks() {
  const bool hits_all = kind_ == FaultKind::kSlowDisks;
  const bool fills = kind_ == FaultKind::kFullDisk;
  const auto victims = std::span(fault_.servers).first(hits_all ? kServers : 1);
  for (const std::uint32_t server : victims) {
    if (!servers_.faulty_files(server).empty()) continue;
    stop(server);
    start(server, /*mounts_files=*/true);
  }
  driver_.await_recovery();
  if (driver_.is_over()) return;
  std::vector<FaultyFile*> files;
  for (const std::uint32_t server : victims) {
    // A log has reserved its space, so a full disk refuses only checkpoints.
    for (const auto& file : servers_.faulty_files(server).subspan(fills ? 1 : 0)) {
      files.push_back(file.get());
    }
  }
  // One disk may stall for 4 s. All of them take up to 0.8 s, which commands must still survive.
  const double delay = 20 * kMillisecond * std::pow(hits_all ? 40 : 200, fault_.strength);
  for (FaultyFile* file : files) {
    fills ? file->set_full() : file->set_sync_delay(static_cast<Nanos>(delay));
  }
  driver_.sleep(fills ? 2 * kSecond : 0);
  hold();
  for (FaultyFile* file : files) effects_on_files_ += file->heal();
}

}  // namespace annulus::chaos
