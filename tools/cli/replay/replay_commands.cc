#include "tools/cli/replay/replay_commands.h"

#include <sys/stat.h>

#include <algorithm>
#include <cinttypes>
#include <cstdio>

#include "node/config/partitions.h"
#include "tools/cli/replay/change_finder.h"
#include "tools/cli/replay/replay.h"
#include "tools/cli/replay/text_finder.h"

namespace annulus::tools {
namespace {

Result<Moment> chosen_moment(const ExtractArguments& arguments) {
  if (arguments.time) return Moment::at_time(*arguments.time);
  if (arguments.before) return Moment::before_command(*arguments.before);
  if (arguments.latest) return Moment{};
  return Error{"name the moment with --before, --time or --latest; see --help"};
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

Result<std::unique_ptr<CommandFinder>> make_finder(const FindArguments& arguments,
                                                   const ClusterConfig& cluster) {
  if (arguments.containing) return {std::make_unique<TextFinder>(cluster, *arguments.containing)};
  const std::uint8_t store = service_id(cluster.services, "kv");
  if (store == 0) {
    return Error{arguments.from +
                 ": its cluster has no key-value store; search its commands with --containing"};
  }
  const auto database = static_cast<std::uint8_t>(arguments.database);
  return {std::make_unique<ChangeFinder>(store, database, arguments.key)};
}

Status print_findings(Replay& replay, CommandFinder& finder, const Moment& since,
                      const Moment& until, std::uint64_t& count) {
  while (true) {
    const Result<bool> has_more = replay.step(until, &finder);
    if (!has_more) return has_more.error();
    if (!*has_more) return {};
    for (const auto& [command, text] : finder.take_findings()) {
      if (replay.time_us() < since.time_us) break;
      std::printf("%s  %s  %s\n", recovery::utc_text(replay.time_us()).c_str(),
                  position_text(replay.instance(), command).c_str(), text.c_str());
      std::fflush(stdout);
      ++count;
    }
  }
}

}  // namespace

Status extract_backup(const ExtractArguments& arguments) {
  const Result<Moment> moment = chosen_moment(arguments);
  if (!moment) return moment.error();
  const auto opened = Replay::open(arguments.from);
  if (!opened) return opened.error();
  Replay& replay = **opened;
  if (Status written = write_moment(arguments, *moment, replay); !written) return written;
  if (Status sound = check_extracted(arguments.to, replay.groups()); !sound) {
    return Error{sound.error().message + ". Do not restore that directory"};
  }
  const consensus::Instance next = replay.instance() + (moment->command == 0 ? 1 : 0);
  std::printf("%s holds a backup of all commands before %s, the last of them decided at %s\n",
              arguments.to.c_str(), position_text(next, moment->command).c_str(),
              recovery::utc_text(replay.time_us()).c_str());
  return {};
}

Status find_commands(const FindArguments& arguments) {
  const auto since = arguments.since ? Moment::at_time(*arguments.since) : Moment{.time_us = 0};
  if (!since) return since.error();
  const auto until = arguments.until ? Moment::at_time(*arguments.until) : Moment{};
  if (!until) return until.error();
  if (since->time_us > until->time_us) return Error{"--since must not be later than --until"};
  const auto opened = Replay::open(arguments.from);
  if (!opened) return opened.error();
  Replay& replay = **opened;
  const auto finder = make_finder(arguments, replay.groups().cluster());
  if (!finder) return finder.error();
  const recovery::FullBackup& first = replay.fulls().front();
  if (until->time_us < first.time_us) {
    return Error{arguments.from + ": begins at " + recovery::utc_text(first.time_us) +
                 "; give --until a later time"};
  }
  Status status = since->time_us < first.time_us ? replay.load(first) : replay.load_before(*since);
  std::uint64_t count = 0;
  bool is_complete = true;
  while (true) {
    if (status) status = print_findings(replay, **finder, *since, *until, count);
    if (status) break;
    std::fprintf(stderr, "warning: %s\n", status.error().message.c_str());
    is_complete = false;
    const recovery::FullBackup* const next = replay.next_full();
    if (next == nullptr || next->time_us > until->time_us) break;
    status = replay.load(*next);
  }
  // An empty list must not stand for a period of which the log has nothing.
  if (is_complete && replay.time_us() < since->time_us) {
    if (Status reached = replay.run_to(*since); !reached)
      return Error{"--since: " + reached.error().message};
  }
  std::printf("%s\nfound %" PRIu64 " between %s and %s\n", replay.speed_text().c_str(), count,
              recovery::utc_text(std::max(since->time_us, first.time_us)).c_str(),
              recovery::utc_text(std::max(since->time_us, replay.time_us())).c_str());
  return is_complete ? Status() : Error{"the list is incomplete, as the warnings above explain"};
}

}  // namespace annulus::tools
