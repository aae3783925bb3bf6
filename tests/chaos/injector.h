// Carries out one fault on a healthy cluster, and then removes its cause. It never destroys more
// than the cluster promises to survive.
#pragma once

#include "tests/chaos/backup/backup_process.h"

namespace annulus::chaos {

class Injector {
 public:
  Injector(const Fault& fault, Servers& servers, BackupProcess& backup, const Network& network,
           Driver& driver)
      : fault_(fault),
        servers_(servers),
        backup_(backup),
        network_(network),
        driver_(driver),
        random_(fault.seed) {}

  /// Returns false if the fault had no effect, because no file had anything to damage or to write.
  bool run();

 private:
  void hold();
  void set_clock(bool is_wrong);
  void correct_clock();
  void disturb_backup();
  void heal_backup();
  void await_end(std::uint32_t server);
  void stop(std::uint32_t server, int signal = SIGKILL);
  void start(std::uint32_t server, bool mounts_files = false);
  void restart_one();
  void restart_in_turn();
  void unmount_files();
  void restart_all();
  void damage(std::uint32_t server);
  void disturb_disks();

  const Fault& fault_;
  Servers& servers_;
  BackupProcess& backup_;
  const Network& network_;
  Driver& driver_;
  bench::Random random_;
  const FaultKind kind_ = fault_.type->kind;
  const std::uint32_t victim_ = fault_.servers[0];
  std::uint64_t effects_on_files_ = 0;
};

}  // namespace annulus::chaos
