#include "tools/cli/replay/replay_commands.h"

#include <sys/stat.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>

#include "node/config/partitions.h"
#include "tools/cli/replay/change_finder.h"
#include "tools/cli/replay/replay.h"
#include "tools/cli/replay/timeline_reader.h"
#include "tools/cli/replay/write_finder.h"

namespace annulus::tools {
namespace {

using Histories = std::vector<recovery::Archive>;

/// Drops the histories that begin after `until_us`, and returns the timeline of the last one left.
Timeline choose_history(Histories& histories, std::int64_t since_us, std::int64_t until_us) {
  for (;; histories.pop_back()) {
    const recovery::Archive& last = histories.back();
    Timeline timeline = read_timeline(last, last.listing().fulls, since_us, until_us);
    const Result<consensus::Instance> place = timeline.place(Timeline::kUntil);
    if (histories.size() == 1 || !place || *place != consensus::Instance{}) return timeline;
  }
}

/// Leaves only the history that has the position, unless none has it.
Status choose_history(Histories& histories, const Moment& moment) {
  if (histories.size() == 1) return {};
  Histories fitting = histories;
  std::erase_if(fitting, [&moment](const recovery::Archive& each) {
    if (each.listing().fulls.front().manifest.instance >= moment.instance) return true;
    if (each.listing().fulls.back().manifest.instance + 1 >= moment.instance) return false;
    recovery::LogCursor cursor = each.read_from(moment.instance - 1);
    const auto record = cursor.next();
    return record && *record == nullptr;
  });
  if (fitting.size() > 1) {
    return Error{"that position may belong to " + history_text(fitting[0]) + ", or to " +
                 history_text(fitting[1]) +
                 "; use --time, or move the full backups of one of them away"};
  }
  if (!fitting.empty()) histories = std::move(fitting);
  return {};
}

/// Afterwards, the last of the histories is the one that has the moment.
Result<Moment> chosen_moment(const ExtractArguments& arguments, Histories& histories) {
  if (arguments.latest) return Moment{};
  if (arguments.before) {
    Result<Moment> moment = Moment::before_command(*arguments.before);
    if (!moment) return moment;
    if (Status chosen = choose_history(histories, *moment); !chosen) return chosen.error();
    return moment;
  }
  if (!arguments.time) {
    return Error{"name the moment with --before, --time or --latest; see --help"};
  }
  const Result<std::int64_t> time_us = parse_time_us(*arguments.time);
  if (!time_us) return time_us.error();
  const Timeline timeline = choose_history(histories, *time_us, *time_us);
  if (Status known = timeline.expect_recorded(Timeline::kUntil); !known) return known.error();
  return Moment{*timeline.place(Timeline::kUntil) + 1};
}

/// Returns the moments between which `backup find` searches.
Result<std::pair<Moment, Moment>> searched_range(const FindArguments& arguments,
                                                 const Timeline& timeline) {
  std::pair range{Moment{timeline.segments().front().first + 1}, Moment{}};
  if (arguments.since) {
    const auto place = timeline.place(Timeline::kSince);
    const Status recorded = timeline.expect_recorded(Timeline::kSince);
    // An empty list must not stand for a period of which the log has nothing.
    if (!place || (!recorded && *place == timeline.segments().back().last)) {
      return Error{"--since: " + recorded.error().message};
    }
    range.first.instance = std::max(range.first.instance, *place + 1);
  }
  if (arguments.until) {
    const auto place = timeline.place(Timeline::kUntil);
    const Status recorded = timeline.expect_recorded(Timeline::kUntil);
    if (!place || *place == consensus::Instance{}) {
      return Error{"--until: " + recorded.error().message};
    }
    // If the log breaks off before the time, the replay has to run into that and report it.
    range.second.instance = *place + (recorded ? 1 : 2);
  }
  return range;
}

Status write_moment(const ExtractArguments& arguments, const Moment& moment, Replay& replay) {
  umask(S_IRWXG | S_IRWXO);  // The files contain all of the cluster's data.
  const auto writer = recovery::BackupWriter::open(arguments.to);
  if (!writer) return writer.error();
  if ((*writer)->manifest()) {
    return Error{arguments.to + ": holds a backup already; give --to an empty directory"};
  }
  if (Status loaded = replay.load_before(moment); !loaded) return loaded;
  if (Status reached = replay.run_to(moment); !reached) return reached;
  std::puts(replay.speed_text().c_str());
  return replay.groups().save({.release = arguments.release,
                               .cluster = replay.fulls().back().manifest.cluster,
                               .instance = replay.instance(),
                               .time = recovery::utc_text(replay.time_us())},
                              **writer);
}

/// The operator must learn of a state that replicas would refuse before the old cluster is gone.
Status check_extracted(const std::string& directory, ReplayedGroups& groups) {
  using statemachine::StateHashes;
  const std::vector<StateHashes> hashes = groups.hashes();
  if (Status loaded = groups.load(directory, "checking"); !loaded) return loaded;
  if (!std::ranges::equal(hashes, groups.hashes(), {}, &StateHashes::kept,
                          &StateHashes::recomputed)) {
    return Error{directory + ": a service loads another state from it than it has saved"};
  }
  for (const StateHashes& each : hashes) {
    const std::string whose =
        hashes.size() == 1 ? "" : " of partitions " + partitions_text(each.partitions);
    std::printf("state hash%s: %016" PRIx64 "\n", whose.c_str(), each.kept);
  }
  return {};
}

/// Finds what any of its members does.
struct FinderSet final : CommandFinder {
  void begin(const RecordedBatch& batch, ReplayedGroups::Group& group) override {
    for (const auto& each : members) each->begin(batch, group);
  }
  void end() override {
    for (const auto& each : members) {
      each->end();
      for (auto& [command, text] : each->take_findings()) found(command, std::move(text));
    }
  }

  std::vector<std::unique_ptr<CommandFinder>> members;
};

Result<std::unique_ptr<CommandFinder>> make_finder(const FindArguments& arguments,
                                                   const ClusterConfig& cluster) {
  using enum WriteFinder::Sought;
  if (arguments.containing) {
    return {std::make_unique<WriteFinder>(cluster, kText, *arguments.containing)};
  }
  auto finders = std::make_unique<FinderSet>();
  if (const std::uint8_t store = service_id(cluster.services, "kv"); store != 0) {
    const auto database = static_cast<std::uint8_t>(arguments.database);
    finders->members.push_back(std::make_unique<ChangeFinder>(store, database, arguments.key));
  }
  const bool has_entities = std::ranges::any_of(cluster.services, [](const ServiceConfig& each) {
    return find_service(each.name)->has_entities;
  });
  if (arguments.key && arguments.database == 0 && has_entities) {
    finders->members.push_back(std::make_unique<WriteFinder>(cluster, kEntity, *arguments.key));
  }
  if (!finders->members.empty()) return {std::move(finders)};
  return Error{arguments.from +
               ": its cluster has no key-value store; search its commands with --containing"};
}

Status print_findings(Replay& replay, CommandFinder& finder, const Timeline& timeline,
                      const Moment& since, const Moment& until, std::uint64_t& count) {
  while (true) {
    const Result<bool> has_more = replay.step(until, &finder);
    if (!has_more) return has_more.error();
    if (!*has_more) return {};
    for (const auto& [command, text] : finder.take_findings()) {
      if (replay.instance() < since.instance) break;
      std::printf("%s  %s  %s%s\n", recovery::utc_text(replay.time_us()).c_str(),
                  position_text(replay.instance(), command).c_str(), text.c_str(),
                  timeline.has_time(replay.instance()) ? "" : " (its true time is unknown)");
      std::fflush(stdout);
      ++count;
    }
  }
}

}  // namespace

Status extract_backup(const ExtractArguments& arguments) {
  auto histories = recovery::Archive::open(arguments.from);
  if (!histories) return histories.error();
  const Result<Moment> moment = chosen_moment(arguments, *histories);
  if (!moment) return moment.error();
  const auto opened = Replay::open(histories->back(), arguments.accepts_build);
  if (!opened) return opened.error();
  Replay& replay = **opened;
  if (Status written = write_moment(arguments, *moment, replay); !written) return written;
  if (Status sound = check_extracted(arguments.to, replay.groups()); !sound) {
    return Error{sound.error().message + ". Do not restore that directory"};
  }
  const consensus::Instance next = replay.instance() + (moment->command == 0 ? 1 : 0);
  std::printf(
      "%s holds a backup of all commands before %s, the last of them decided at %s or earlier\n",
      arguments.to.c_str(), position_text(next, moment->command).c_str(),
      recovery::utc_text(replay.time_us()).c_str());
  return {};
}

Status find_commands(const FindArguments& arguments) {
  const auto since_us = arguments.since ? parse_time_us(*arguments.since) : 0;
  if (!since_us) return since_us.error();
  const auto until_us = arguments.until ? parse_time_us(*arguments.until) : INT64_MAX;
  if (!until_us) return until_us.error();
  if (*since_us > *until_us) return Error{"--since must not be later than --until"};
  auto histories = recovery::Archive::open(arguments.from);
  if (!histories) return histories.error();
  const Timeline timeline = choose_history(*histories, *since_us, *until_us);
  const auto range = searched_range(arguments, timeline);
  if (!range) return range.error();
  const auto& [since, until] = *range;
  const auto opened = Replay::open(histories->back(), arguments.accepts_build);
  if (!opened) return opened.error();
  Replay& replay = **opened;
  const auto finder = make_finder(arguments, replay.groups().cluster());
  if (!finder) return finder.error();
  bool is_complete = histories->size() == 1 || timeline.expect_recorded(Timeline::kSince).ok();
  if (!is_complete) {
    std::fprintf(stderr, "warning: only %s is searched; choose an earlier one with --until\n",
                 history_text(histories->back()).c_str());
  }
  const recovery::FullBackup& first = replay.fulls().front();
  Status status = replay.load_before(since);
  std::uint64_t count = 0;
  while (true) {
    if (status) status = print_findings(replay, **finder, timeline, since, until, count);
    if (status) break;
    std::fprintf(stderr, "warning: %s\n", status.error().message.c_str());
    is_complete = false;
    const recovery::FullBackup* const next = replay.next_full();
    if (next == nullptr || next->manifest.instance >= until.instance) break;
    status = replay.load(*next);
  }
  std::printf("%s\nfound %" PRIu64 " between %s and %s\n", replay.speed_text().c_str(), count,
              recovery::utc_text(std::max(*since_us, first.time_us)).c_str(),
              recovery::utc_text(std::max(*since_us, replay.time_us())).c_str());
  return is_complete ? Status() : Error{"the list is incomplete, as the warnings above explain"};
}

}  // namespace annulus::tools
