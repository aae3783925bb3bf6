// Looks after the records of combined keys of a replica's services: it sets their time, keeps them
// in a file across restarts, and gives them to the tools that ask. It runs on the main thread.
#pragma once

#include <cstdint>
#include <future>
#include <map>
#include <string>
#include <string_view>

#include "consensus/wire/paged_report.h"
#include "dataplane/result.h"
#include "node/config.h"
#include "statemachine/execution/combination_observer.h"

namespace annulus::tools {

/// The records by the names of their services.
using ServiceRecords = std::map<std::string, statemachine::CombinationObserver*>;

/// Returns one service's part of a keeper's file or report, or nothing if that has none.
std::string_view record_of_service(std::string_view text, const std::string& service);

class CombinationKeeper {
 public:
  /// Loads the file, if the replica has a directory. The arguments outlive the keeper.
  CombinationKeeper(const NodeConfig& replica, const ServiceRecords& records,
                    consensus::PagedReport& report);
  CombinationKeeper(const CombinationKeeper&) = delete;
  CombinationKeeper& operator=(const CombinationKeeper&) = delete;
  /// Saves the record, and waits a short while for the disk.
  ~CombinationKeeper();

  /// Call it several times a second. It never waits for the disk.
  void step();

 private:
  std::uint64_t version() const;
  std::string encode() const;
  bool load(std::string_view text);
  void begin_save();
  bool finish_save(std::chrono::seconds patience);

  const NodeConfig& replica_;
  const std::string path_;  // empty without a directory
  const ServiceRecords& records_;
  consensus::PagedReport& report_;
  std::uint64_t now_s_;
  std::uint64_t saved_s_ = 0;
  std::uint64_t saved_version_ = 0;
  std::future<Status> saving_;
  bool has_warned_ = false;
};

}  // namespace annulus::tools
