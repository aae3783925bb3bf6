// Looks after a replica's record of combined keys: it sets the record's time, keeps it in a file
// across restarts, and gives it to the tools that ask. It runs on the main thread.
#pragma once

#include <cstdint>
#include <future>
#include <string>

#include "consensus/wire/paged_report.h"
#include "dataplane/result.h"
#include "node/config.h"
#include "statemachine/execution/combination_observer.h"

namespace annulus::tools {

class CombinationKeeper {
 public:
  /// Loads the file, if the replica has a directory. The arguments outlive the keeper.
  CombinationKeeper(const NodeConfig& replica, statemachine::CombinationObserver& record,
                    consensus::PagedReport& report);
  CombinationKeeper(const CombinationKeeper&) = delete;
  CombinationKeeper& operator=(const CombinationKeeper&) = delete;
  /// Saves the record, and waits a short while for the disk.
  ~CombinationKeeper();

  /// Call it several times a second. It never waits for the disk.
  void step();

 private:
  void begin_save();
  bool finish_save(std::chrono::seconds patience);

  const NodeConfig& replica_;
  const std::string path_;  // empty without a directory
  statemachine::CombinationObserver& record_;
  consensus::PagedReport& report_;
  std::uint64_t now_s_;
  std::uint64_t saved_s_ = 0;
  std::uint64_t saved_version_ = 0;
  std::future<Status> saving_;
  bool has_warned_ = false;
};

}  // namespace annulus::tools
