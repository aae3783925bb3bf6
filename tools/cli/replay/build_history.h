// Which builds of a program may have executed which instances in the log of a continuous backup.
// The recorder keeps it in a file beside the log, and a replay reads that. File access blocks.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <vector>

#include "consensus/types.h"
#include "dataplane/result.h"
#include "recovery/backup/program_build.h"

namespace annulus::tools {

class BuildHistory {
 public:
  /// A build that still runs has this as its Period::last.
  static constexpr consensus::Instance kStillRuns{~std::uint64_t{0}};

  /// Periods overlap, because a change is only known to lie between two observations.
  struct Period {
    recovery::ProgramBuild build;
    consensus::Instance first{};
    consensus::Instance last = kStillRuns;

    bool contains(consensus::Instance instance) const {
      return first <= instance && instance <= last;
    }
    bool operator==(const Period&) const = default;
  };

  /// A backup without the file has an empty history. Each cluster has its own file, since a copy of
  /// the directory can collect the backups of several.
  static Result<BuildHistory> read(const std::string& directory, std::uint64_t cluster);
  Status write(const std::string& directory, std::uint64_t cluster) const;

  /// Notes that these builds run now, when no replica is beyond `reached`. All replicas had got to
  /// `passed` when they were last observed.
  void observe(std::span<const recovery::ProgramBuild> running, consensus::Instance passed,
               consensus::Instance reached);
  /// Drops the periods that have ended before this instance.
  void forget_before(consensus::Instance instance);

  const std::vector<Period>& periods() const { return periods_; }
  /// Returns the instance after which only the present build has run. It is 0 if no other one is
  /// known, and while several run.
  consensus::Instance last_change() const;
  bool operator==(const BuildHistory&) const = default;

 private:
  std::string text() const;

  std::vector<Period> periods_;
};

}  // namespace annulus::tools
