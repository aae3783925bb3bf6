#include "tools/cli/replay/timeline.h"

#include <algorithm>
#include <cstdlib>
#include <span>

#include "tools/cli/replay/moment.h"

namespace annulus::tools {
namespace {

using consensus::Instance;
using recovery::kArchiveToleranceUs;
using recovery::utc_text;

constexpr const char* kNoWitness = "too few acceptors remembered when the commands were decided";
constexpr const char* kNoClock = "the servers' clocks disagreed or were being set";
constexpr const char* kClockWasSet = "the clock that gave the times was wrong for a while";
constexpr const char* kTicksDiffer = "the ticks in the log contradict the recorded times";

/// A running recorder notes the time twice a second, so a longer leap may be that of a clock.
constexpr std::int64_t kLeapUs = 2 * kArchiveToleranceUs;
/// A clock that is set back within this time after a moment is noticed without a full backup.
constexpr std::int64_t kLookAheadUs = 3'600'000'000;

std::string positions_text(Instance first, Instance last) {
  return "between --before " + position_text(first + 1, 0) + " and --before " +
         position_text(last + 1, 0);
}

/// Texts have milliseconds, and the start of a period must not be printed as a time before it.
std::int64_t next_whole_ms(std::int64_t time_us) { return (time_us + 999) / 1'000 * 1'000; }

}  // namespace

void Timeline::begin_segment(Instance first) {
  segments_.push_back({first, first});
  is_run_open_ = false;
}

void Timeline::end_segment(std::string error, bool is_gap) {
  segments_.back().error = std::move(error);
  segments_.back().is_gap = is_gap;
}

void Timeline::begin_run(std::int64_t time_us, Instance instance, const char* reason) {
  runs_.push_back(
      {{time_us, time_us, instance, instance, reason}, segments_.size() - 1, {instance, instance}});
  is_run_open_ = true;
}

void Timeline::extend_run(std::int64_t time_us, Instance instance) {
  if (time_us - runs_.back().to_us > kLeapUs) begin_run(time_us, runs_.back().last, nullptr);
  Run& run = runs_.back();
  run.to_us = std::max(run.to_us, time_us);
  run.last = instance;
  if (run.to_us < sought_us_[kSince]) run.places[kSince] = instance;
  if (run.to_us <= sought_us_[kUntil]) run.places[kUntil] = instance;
}

void Timeline::add_doubt(const Period& doubt) {
  if (doubts_.empty() || doubts_.back().to_us + kLeapUs < doubt.from_us ||
      doubt.to_us < doubts_.back().from_us) {
    return doubts_.push_back(doubt);
  }
  Period& joined = doubts_.back();
  joined = {std::min(joined.from_us, doubt.from_us), std::max(joined.to_us, doubt.to_us),
            joined.first, doubt.last, doubt.reason};
}

void Timeline::add(const recovery::ArchiveRecord& record, std::optional<std::int64_t> tick_us) {
  CHECK(!segments_.empty() && record.instance >= segments_.back().last);
  const Instance previous = std::exchange(segments_.back().last, record.instance);
  const std::int64_t time_us = record.time_us;
  if (record.earliest_us == recovery::ArchiveRecord::kNoTime) {
    is_run_open_ = false;
    return;
  }
  const bool is_unchecked = record.earliest_us == recovery::ArchiveRecord::kUnchecked;
  std::int64_t earliest_us = is_unchecked ? time_us : record.earliest_us;
  if (tick_us && std::abs(time_us - *tick_us) <= kArchiveToleranceUs) {
    // A tick is sent before it is decided, so it stands in for the witnesses.
    earliest_us = std::max(earliest_us, *tick_us);
  } else if (tick_us && is_unchecked) {
    Period doubt{std::min(time_us, *tick_us), std::max(time_us, *tick_us), previous,
                 record.instance, kTicksDiffer};
    // Some commands need no tick. The values before this one that are dated after its tick may have
    // been decided at any time since the last run that the tick does not contradict.
    const auto sound = std::find_if(runs_.rbegin(), runs_.rend(), [&doubt](const Run& run) {
      return run.from_us <= doubt.from_us + kArchiveToleranceUs;
    });
    if (*tick_us < time_us && sound != runs_.rend() && sound->last < previous &&
        (doubts_.empty() || doubts_.back().last <= sound->last)) {
      doubt.from_us = std::min(doubt.from_us, sound->to_us + 1);
      doubt.first = sound->last;
    }
    add_doubt(doubt);
  } else if (is_unchecked && !doubts_.empty() && doubts_.back().last == previous &&
             doubts_.back().contains(time_us)) {
    doubts_.back().last = record.instance;
  }
  earliest_us = std::min(earliest_us, time_us);
  if (!is_run_open_ || time_us < runs_.back().to_us - kArchiveToleranceUs) {
    undecided_us_ = earliest_us;
    return begin_run(time_us, record.instance, kNoClock);
  }
  undecided_us_ = std::max(undecided_us_, earliest_us);
  if (time_us - undecided_us_ <= kArchiveToleranceUs) return extend_run(time_us, record.instance);
  extend_run(undecided_us_, previous);
  // Nothing is known of a run whose start may lie after the next decision.
  if (runs_.back().from_us - undecided_us_ > kArchiveToleranceUs) runs_.pop_back();
  begin_run(time_us, record.instance, kNoWitness);
}

bool Timeline::is_far_enough() const {
  return !runs_.empty() &&
         runs_.back().to_us - std::max(runs_.back().from_us, sought_us_[kUntil]) > kLookAheadUs;
}

/// A clock that was wrong for a while has also leapt forward, before the step or after it. The runs
/// between the two have wrong times. Without such a leap, the times that occur twice are in doubt.
void Timeline::explain_step_back(std::size_t step) {
  const std::int64_t high_us = runs_[step - 1].to_us;
  const std::int64_t low_us = runs_[step].from_us;
  const auto matches = [&](std::size_t i) {
    const Period skipped{runs_[i - 1].to_us, runs_[i].from_us};
    const std::int64_t excess_us = (skipped.to_us - skipped.from_us) - (high_us - low_us);
    return !runs_[i].is_paired && skipped.from_us < skipped.to_us && excess_us > -kLeapUs &&
           (excess_us < kLeapUs || skipped.contains(i < step ? low_us : high_us));
  };
  std::size_t leap = step - 1;
  while (leap > 0 && !matches(leap)) --leap;
  if (leap == 0) leap = step + 1;
  while (leap < runs_.size() && !matches(leap)) ++leap;
  if (leap == runs_.size()) {
    // If the log has begun under the wrong clock, nothing occurs twice before its start.
    const std::int64_t start_us =
        std::ranges::min(std::span(runs_).first(step), {}, &Run::from_us).from_us;
    return doubts_.push_back({std::max(low_us, start_us), high_us, runs_[step - 1].last,
                              runs_[step].first, kClockWasSet});
  }
  runs_[leap].is_paired = true;
  runs_[std::max(leap, step)].reason = kClockWasSet;
  const std::span<Run> misdated(&runs_[std::min(leap, step)], &runs_[std::max(leap, step)]);
  for (Run& run : misdated) run.is_misdated = true;
  const Run& first = misdated.front();
  const Run& last = misdated.back();
  // The ticks of these runs would put the whole leap in doubt, which may be years.
  std::erase_if(doubts_, [&](const Period& doubt) {
    return doubt.reason == kTicksDiffer && doubt.first + 1 >= first.first &&
           doubt.last <= last.last;
  });
  doubts_.push_back(
      {first.from_us, next_whole_ms(last.to_us), first.first, last.last, kClockWasSet});
}

void Timeline::join_idle_runs() {
  for (const Run& run : std::exchange(runs_, {})) {
    if (run.reason != nullptr) {
      runs_.push_back(run);
      continue;
    }
    CHECK(!runs_.empty() && runs_.back().last == run.first);
    runs_.back().to_us = run.to_us;
    runs_.back().last = run.last;
    for (const Sought sought : {kSince, kUntil}) {
      if (sought_us_[sought] >= run.from_us) runs_.back().places[sought] = run.places[sought];
    }
  }
}

void Timeline::find_holes() {
  auto run = runs_.begin();
  std::int64_t from_us = 0;
  for (std::size_t segment = 0; segment < segments_.size(); ++segment) {
    Instance first = segments_[segment].first;
    const auto first_run = run;
    for (; run != runs_.end() && run->segment == segment; ++run) {
      if (run != first_run || run->first != first) {
        holes_.push_back({from_us, run->from_us, first, run->first, run->reason});
      }
      from_us = run->to_us;
      first = run->last;
    }
    if (run != first_run && first == segments_[segment].last) continue;
    holes_.push_back({from_us, run != runs_.end() ? run->from_us : INT64_MAX, first,
                      segments_[segment].last, kNoClock});
  }
}

void Timeline::finish() {
  for (std::size_t i = 1; i < runs_.size(); ++i) {
    if (runs_[i].from_us < runs_[i - 1].to_us - kArchiveToleranceUs) explain_step_back(i);
  }
  std::erase_if(runs_, [](const Run& run) { return run.is_misdated; });
  join_idle_runs();
  for (Run& run : runs_) run.to_us = std::max(run.to_us, next_whole_ms(run.from_us));
  find_holes();
  std::ranges::sort(doubts_, {}, &Period::from_us);
}

/// Returns the first run that has the time, or else the last one before it, or null.
const Timeline::Run* Timeline::run_before(std::int64_t time_us) const {
  const Run* found = nullptr;
  for (const Run& run : runs_) {
    if (run.contains(time_us)) return &run;
    if (run.to_us < time_us) found = &run;
  }
  return found;
}

Result<Instance> Timeline::place(Sought sought) const {
  const std::int64_t time_us = sought_us_[sought];
  const Run* const nearest = run_before(time_us);
  Period unknown{.first = Instance{UINT64_MAX}};
  const auto include = [&unknown, time_us](const Period& period) {
    if (!period.contains(time_us)) return;
    unknown = {0, 0, std::min(unknown.first, period.first), std::max(unknown.last, period.last),
               period.reason};
  };
  std::ranges::for_each(doubts_, include);
  if (unknown.reason == nullptr && nearest != nullptr && nearest->contains(time_us)) {
    return nearest->places[sought];
  }
  std::ranges::for_each(holes_, include);
  if (unknown.reason == nullptr) return nearest != nullptr ? nearest->last : Instance{};
  for (const Run& run : runs_) {
    include({run.from_us, run.to_us, run.places[sought], run.places[sought], unknown.reason});
  }
  return Error{utc_text(time_us) + " cannot be placed in the log, because " + unknown.reason +
               ". It lies " + positions_text(unknown.first, unknown.last) +
               "; choose a position with `backup find`, or a time that `backup verify` lists"};
}

Status Timeline::expect_recorded(Sought sought) const {
  if (const Result<Instance> placed = place(sought); !placed) return placed.error();
  CHECK(!runs_.empty());
  const auto start_of = [](const Run& run) {
    return restorable_text(run.first, next_whole_ms(run.from_us));
  };
  const Run* const before = run_before(sought_us_[sought]);
  if (before == nullptr) {
    return Error{"the backup begins at a later time. The first moment that can be restored is " +
                 start_of(runs_.front())};
  }
  if (before->contains(sought_us_[sought])) return {};
  const bool is_last = before == &runs_.back();
  std::string why = segments_[before->segment].error;
  if (why.empty()) {
    why = is_last ? "the log has not reached that moment" : "the end of the log is missing";
  }
  return Error{why + ". The last moment that can be restored before it is " +
               restorable_text(before->last, before->to_us) +
               (is_last ? "" : ", and the first one after it is " + start_of(before[1]))};
}

bool Timeline::has_time(Instance instance) const {
  const auto has_instance = [instance](const Period& period) {
    return period.first < instance && instance <= period.last;
  };
  return std::ranges::none_of(holes_, has_instance) && std::ranges::none_of(doubts_, has_instance);
}

std::string Timeline::text() const {
  std::string lines;
  for (const Run& run : runs_) {
    std::int64_t from_us = next_whole_ms(run.from_us);
    const auto add_line = [&](std::int64_t to_us) {
      if (to_us < from_us) return;
      lines += "can restore " + utc_text(from_us) + " to " + utc_text(to_us) + " (instances " +
               std::to_string(raw(run.first)) + " to " + std::to_string(raw(run.last)) + ")\n";
    };
    for (const Period& doubt : doubts_) {
      add_line(std::min(run.to_us, doubt.from_us - 1));
      from_us = std::max(from_us, next_whole_ms(doubt.to_us + 1));
    }
    add_line(run.to_us);
  }
  for (const std::vector<Period>* const periods : {&holes_, &doubts_}) {
    for (const Period& each : *periods) {
      if (each.to_us <= each.from_us) continue;
      lines += "unknown times: those from " +
               (each.from_us == 0 ? "the start" : utc_text(each.from_us)) + " to " +
               (each.to_us == INT64_MAX ? "the end" : utc_text(each.to_us)) + " cannot be placed " +
               positions_text(each.first, each.last) + ", because " + each.reason + "\n";
    }
  }
  for (const Segment& segment : segments_) {
    if (segment.is_gap) lines += segment.error + "\n";
  }
  return lines;
}

}  // namespace annulus::tools
