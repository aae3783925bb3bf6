// Says which position in the log of a continuous backup belongs to a time, and for which times that
// is unknown. read_timeline() gives it the records. It keeps periods instead of records, so it has
// to know in advance which times are sought. docs/internals/backups.md lists the rules.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <vector>

#include "recovery/archive/archive.h"

namespace annulus::tools {

class Timeline {
 public:
  enum Sought : std::uint8_t { kSince, kUntil };
  /// A full backup, and the log after it as far as that can be read.
  struct Segment {
    consensus::Instance first{};
    consensus::Instance last{};
    std::string error = {};  // It is empty at the end of the log.
    bool is_gap = false;
  };

  Timeline(std::int64_t since_us, std::int64_t until_us) : sought_us_{since_us, until_us} {}

  void begin_segment(consensus::Instance first);
  /// `tick_us` is the time that a tick in the value has told the services, if there is one.
  void add(const recovery::ArchiveRecord& record, std::optional<std::int64_t> tick_us);
  void end_segment(std::string error, bool is_gap);
  /// Whether the log has gone on for so long after kUntil that the rest need not be read.
  bool is_far_enough() const;
  /// Call it once, after the last record and before the methods below.
  void finish();

  /// Returns the last instance that was decided before kSince, or by kUntil. Fails if that is
  /// unknown. For a time outside of the segments, it returns the end of the previous one, or 0.
  Result<consensus::Instance> place(Sought sought) const;
  /// Fails for a time outside of the segments, and names the nearest moments within them.
  Status expect_recorded(Sought sought) const;
  bool has_time(consensus::Instance instance) const;
  const std::vector<Segment>& segments() const { return segments_; }
  /// Has a line for each period and each gap.
  std::string text() const;

 private:
  /// It leads from the state after the instance `first` to that after `last`.
  struct Period {
    bool contains(std::int64_t time_us) const { return from_us <= time_us && time_us <= to_us; }

    std::int64_t from_us = 0;
    std::int64_t to_us = 0;
    consensus::Instance first{};
    consensus::Instance last{};
    const char* reason = nullptr;  // why its times are unknown
  };
  /// A period in which the recorded times advance steadily. Its `reason` is for the times between
  /// the previous run and this one, and is null if the cluster was merely idle.
  struct Run : Period {
    std::size_t segment = 0;
    std::array<consensus::Instance, 2> places{};  // by Sought
    bool is_paired = false;  // The leap to it belongs to a step back of the clock.
    bool is_misdated = false;
  };

  void begin_run(std::int64_t time_us, consensus::Instance instance, const char* reason);
  void extend_run(std::int64_t time_us, consensus::Instance instance);
  void add_doubt(const Period& doubt);
  void explain_step_back(std::size_t step);
  void join_idle_runs();
  void find_holes();
  const Run* run_before(std::int64_t time_us) const;

  std::array<std::int64_t, 2> sought_us_;
  std::vector<Segment> segments_;
  std::vector<Run> runs_;       // in the order of the log
  std::vector<Period> holes_;   // the parts of segments that are in no run
  std::vector<Period> doubts_;  // Their times are unknown even if a run has them.
  bool is_run_open_ = false;
  std::int64_t undecided_us_ = 0;  // The next value was not decided before this time.
};

}  // namespace annulus::tools
