#include "tools/cli/recorder/recorder.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <filesystem>

#include "consensus/clock/host_clock.h"
#include "dataplane/hash.h"
#include "dataplane/random_epoch.h"
#include "dataplane/threads.h"
#include "node/assembly/build_record.h"
#include "node/assembly/recorded_settings.h"
#include "node/server/process/signals.h"
#include "node/server/telemetry/frame_tunnel.h"
#include "recovery/archive/archive_writer.h"
#include "recovery/archive/full_backups.h"
#include "tools/cli/commands.h"
#include "tools/cli/recorder/build_watch.h"
#include "tools/cli/recorder/log_fetcher.h"

namespace annulus::tools {
namespace {

constexpr Nanos kSyncEvery = 500 * kMillisecond;
constexpr Nanos kFinishFileEvery = 60 * kSecond;
constexpr Nanos kExpireEvery = 60 * kSecond;
constexpr Nanos kFullPauseMax = 600 * kSecond;
/// A silent acceptor may still have what the others lack, so it gets this long to come back.
constexpr Nanos kSourceAwaited = 5 * kSecond;
constexpr std::int64_t kSecondUs = 1'000'000;

/// A backup is known by its place, so that a copy of its directory counts as another one.
std::uint64_t backup_identity(const std::string& directory) {
  std::array<char, 256> host{};
  gethostname(host.data(), host.size() - 1);
  std::error_code ignored;
  const std::string place = host.data() + std::filesystem::canonical(directory, ignored).string();
  return dataplane::hash_bytes(std::as_bytes(std::span{place}));
}

void log_event(const std::string& text) {
  std::printf("%s\n", text.c_str());
  std::fflush(stdout);
}

/// The work of the second thread.
class Upkeep {
 public:
  Upkeep(const BackupArguments& arguments, const RecorderSchedule& schedule)
      : arguments_(arguments), schedule_(schedule) {}

  /// Starts what is due. Returns true when that has ended, since the directory may have changed.
  bool poll(bool wants_full, Nanos now, const RecorderClock& calendar, std::int64_t restorable_us);
  std::uint32_t failures() const { return failed_fulls_ + failed_removals_; }
  /// Returns false if a full backup is under way, which cannot be interrupted.
  bool join();

 private:
  Status work(std::int64_t base_us, std::int64_t now_us) const;

  const BackupArguments& arguments_;
  const RecorderSchedule& schedule_;
  std::thread thread_;
  std::atomic<bool> has_ended_{false};  // It publishes nothing, because a join follows it.
  Status outcome_;
  bool takes_full_ = false;
  Nanos full_pause_ = kSecond;
  Nanos full_at_ = 0;
  Nanos expire_at_ = 0;
  std::uint32_t failed_fulls_ = 0;  // Both count since the last success.
  std::uint32_t failed_removals_ = 0;
};

Status Upkeep::work(std::int64_t base_us, std::int64_t now_us) const {
  if (!takes_full_) {
    return recovery::remove_expired(
        arguments_.directory, now_us - schedule_.keep_seconds * kSecondUs, now_us,
        static_cast<std::size_t>(schedule_.keep_seconds / schedule_.full_every_seconds));
  }
  return recovery::add_full_backup(arguments_.directory, [&](const std::string& directory) {
    BackupArguments full = arguments_;
    full.directory = directory;
    full.clock_base_us = base_us;
    return take_backup(full);
  });
}

bool Upkeep::poll(bool wants_full, Nanos now, const RecorderClock& calendar,
                  std::int64_t restorable_us) {
  if (has_ended_.exchange(false)) {
    if (thread_.joinable()) thread_.join();
    if (!outcome_)
      log_event((takes_full_ ? "warning: the full backup has failed: " : "warning: ") +
                outcome_.error().message);
    std::uint32_t& failed = takes_full_ ? failed_fulls_ : failed_removals_;
    failed = outcome_ ? 0 : failed + 1;
    expire_at_ = takes_full_ ? now : now + kExpireEvery;
    if (takes_full_) {
      full_pause_ = outcome_ ? kSecond : std::min(2 * full_pause_, kFullPauseMax);
      full_at_ = now + full_pause_;
    }
    return true;
  }
  if (thread_.joinable() || (now < expire_at_ && (!wants_full || now < full_at_))) return false;
  takes_full_ = now < expire_at_;
  const std::int64_t base_us = calendar.base_us();
  // This machine's clock alone must not expire anything.
  const std::int64_t now_us =
      std::min(calendar.now_us(), calendar.is_known() ? INT64_MAX : restorable_us);
  const Status started = dataplane::start_background_thread(
      thread_, "full-backup", "for full backups", [this, base_us, now_us] {
        outcome_ = work(base_us, now_us);
        has_ended_ = true;
      });
  if (!started) {
    outcome_ = started;
    has_ended_ = true;
  }
  return false;
}

bool Upkeep::join() {
  if (!thread_.joinable()) return true;
  if (takes_full_ && !has_ended_) return false;
  thread_.join();
  return true;
}

/// A full backup can exhaust the memory of a replica without a disk, so none may be automatic.
Result<Config> load_recorded_config(const std::string& file) {
  Result<Config> config = load_backup_config(file);
  if (!config) return config;
  const bool has_disks = config->cluster.durability == Durability::kDisk &&
                         std::ranges::none_of(config->cluster.nodes, [](const NodeConfig& node) {
                           return node.kind == NodeKind::kReplica && node.directory.empty();
                         });
  if (has_disks) return config;
  return Error{config->path +
               ": a continuous backup needs durability \"disk\", and a directory for each replica; "
               "take single backups of this cluster instead"};
}

class Recorder {
 public:
  Recorder(const BackupArguments& arguments, const RecorderSchedule& schedule,
           recovery::ArchiveWriter& writer, Upkeep& upkeep)
      : arguments_(arguments), schedule_(schedule), writer_(writer), upkeep_(upkeep) {}

  Status run();

 private:
  Status record();
  Status watch_builds(const Config& config);
  Status fetch(LogFetcher& fetcher);
  Status find_place(LogFetcher& fetcher);
  Status sync(const LogFetcher& fetcher);
  Status list();
  void note_durable();
  bool wants_full() const;
  Error refuse(const std::string& what);

  const BackupArguments& arguments_;
  const RecorderSchedule& schedule_;
  recovery::ArchiveWriter& writer_;
  Upkeep& upkeep_;
  const StopSignals signals_;
  dataplane::TscClock clock_;
  RecorderClock calendar_{consensus::system_host_clock()};
  const Nanos started_at_ = calendar_.steady_now();
  std::vector<std::string> settings_;
  recovery::ArchiveListing listing_;
  std::optional<BuildWatch> build_watch_;  // only if the program has services of its own
  BackupStanding standing_{.backup = backup_identity(arguments_.directory)};
  std::int64_t restorable_us_ = 0;
  Nanos lost_since_ = kNever;  // No acceptor has been able to continue the log since then.
  Nanos finish_at_ = 0;
  std::string warning_;  // the last one, until the log grows again
  bool lacks_time_ = false;
  bool is_hopeless_ = false;
};

Status Recorder::run() {
  while (true) {
    const Nanos retry_at = clock_.now() + kSecond;
    Status outcome = record();
    if (outcome || is_hopeless_) return outcome;
    if (std::exchange(warning_, outcome.error().message) != outcome.error().message) {
      log_event("warning: the log is not being recorded: " + warning_);
    }
    // What expires may free a full disk.
    upkeep_.poll(false, clock_.now(), calendar_, restorable_us_);
    // It keeps asking silent acceptors, so that they know of it before they trim after a restart.
    if (signals_.wait(clock_.now() < retry_at ? 1'000 : 0)) return {};
  }
}

Error Recorder::refuse(const std::string& what) {
  is_hopeless_ = true;
  return Error{arguments_.directory + ": " + what +
               ". The backup is kept; move it away, or choose another directory"};
}

/// Returns without an error when a signal arrives.
Status Recorder::record() {
  const Result<Config> config = load_recorded_config(arguments_.file);
  if (!config) return config.error();
  settings_ = RecordedSettings::of_state(config->cluster);
  if (Status resumed = writer_.resume(); !resumed) return resumed;
  if (Status listed = list(); !listed) return listed;
  if (!listing_.fulls.empty() && listing_.fulls.back().manifest.cluster != config->cluster.id) {
    return refuse("holds the backup of another cluster than that of " + config->path);
  }
  note_durable();
  if (Status watches = watch_builds(*config); !watches) return watches;
  auto links = open_backup_links(*config, std::nullopt, kLogTunnelPath, is_hopeless_);
  // With DPDK, the local server may only be down for a while.
  is_hopeless_ &= config->cluster.transport != TransportKind::kDpdk;
  if (!links) return links.error();
  const ClusterConfig& cluster = config->cluster;
  LogFetcher fetcher(
      {cluster.id, fingerprint(cluster), dataplane::random_epoch(), cluster.limits.value_bytes},
      client_configuration(cluster), **links, calendar_);
  if (writer_.last()) fetcher.continue_after(*writer_.last());
  lost_since_ = kNever;
  finish_at_ = clock_.now() + kFinishFileEvery;
  do {
    for (const Nanos until = clock_.now() + kSyncEvery; clock_.now() < until;) {
      if (Status fetched = fetch(fetcher); !fetched) return fetched;
    }
    if (Status synced = sync(fetcher); !synced) return synced;
  } while (!signals_.wait(0));
  return writer_.finish_file();
}

Status Recorder::watch_builds(const Config& config) {
  if (build_watch_ || own_service_ids(config.cluster).empty()) return {};
  const auto recorded = writer_.last().transform([](const auto& last) { return last.instance; });
  Status started = build_watch_.emplace(config, arguments_.directory, recorded).start();
  if (!started) build_watch_.reset();
  return started;
}

Status Recorder::fetch(LogFetcher& fetcher) {
  fetcher.wait();
  // A backup that has nothing to restore yet ages from its start.
  const std::int64_t since_us =
      restorable_us_ != 0 ? restorable_us_ : calendar_.calendar_us(started_at_);
  standing_.age_us = static_cast<std::uint64_t>(std::abs(calendar_.now_us() - since_us));
  standing_.failures = upkeep_.failures();
  if (Status stepped = fetcher.step(standing_); !stepped) return stepped;
  if (fetcher.poll().is_refused()) {
    is_hopeless_ = true;
    return Error{arguments_.directory +
                 ": another continuous backup is recording this cluster, which can have only one. "
                 "Stop that one first, or copy its directory instead"};
  }
  if (calendar_.take_step() && writer_.last()) {
    // The times that the clocks have skipped must not look like an idle period.
    Status noted = writer_.note_time(writer_.last()->time_us, recovery::ArchiveRecord::kNoTime);
    if (!noted) return noted;
  }
  while (const auto record = fetcher.next()) {
    if (Status appended = writer_.append(*record); !appended) return appended;
  }
  if (fetcher.has_other_history()) {
    return refuse("holds other commands than the cluster, which was created anew or set back");
  }
  if (Status found = find_place(fetcher); !found) return found;
  if (!upkeep_.poll(fetcher.is_following() && wants_full(), clock_.now(), calendar_,
                    restorable_us_)) {
    return {};
  }
  return list();
}

/// Begins the log at the cluster's present instance if it is new, or if no acceptor can continue
/// it.
Status Recorder::find_place(LogFetcher& fetcher) {
  const AcceptorPoll& poll = fetcher.poll();
  if (fetcher.is_following() || !poll.has_majority()) {
    lost_since_ = kNever;
    return {};
  }
  lost_since_ = std::min(lost_since_, clock_.now());
  const bool has_waited = clock_.now() - lost_since_ > kSourceAwaited;
  const std::optional<recovery::ArchiveRecord> last = writer_.last();
  const consensus::Instance first = poll.chosen_below();
  consensus::Instance known =
      listing_.logs.empty() ? consensus::Instance{} : listing_.logs.back().first - 1;
  if (!listing_.fulls.empty()) known = std::max(known, listing_.fulls.back().manifest.instance);
  if (last) known = last->instance;
  if (first <= known) {
    if (!has_waited) return {};
    return Error{arguments_.directory + ": holds instance " + std::to_string(raw(known)) +
                 ", which the cluster has not reached. If the cluster was created anew or set "
                 "back, choose another directory"};
  }
  const auto has_trimmed = [known](const auto& answer) { return answer.kept_from > known + 1; };
  if (last &&
      !(std::ranges::all_of(poll.answers(), has_trimmed) && (poll.has_all() || has_waited))) {
    return {};
  }
  if (Status begun = writer_.begin_at(first, calendar_.now_us()); !begun) return begun;
  if (last) {
    log_event("warning: the backup has a gap from " + recovery::utc_text(last->time_us) +
              " until the next full backup, because the acceptors no longer have instance " +
              std::to_string(raw(known) + 1) + ". A larger log_mb bridges longer outages");
  } else if (!listing_.logs.empty()) {
    log_event("warning: the backup has a gap until the next full backup, because " +
              listing_.logs.back().text() + " is damaged");
  }
  fetcher.continue_after(*writer_.last());
  standing_.last = first - 1;
  return list();
}

Status Recorder::sync(const LogFetcher& fetcher) {
  const std::optional<std::int64_t> complete_at_us = fetcher.complete_at_us();
  if (complete_at_us) {
    Status noted = writer_.note_time(
        *complete_at_us, calendar_.is_known() ? *complete_at_us : recovery::ArchiveRecord::kNoTime);
    if (!noted) return noted;
  }
  const bool lacks_time = fetcher.is_following() && !calendar_.is_known();
  if (!std::exchange(lacks_time_, lacks_time) && lacks_time) {
    log_event(
        "warning: the log is recorded without times, because no majority of the acceptors' clocks "
        "agrees; start the missing servers, or correct the clocks");
  }
  const bool finishes = clock_.now() >= finish_at_;
  if (finishes) finish_at_ = clock_.now() + kFinishFileEvery;
  if (Status synced = finishes ? writer_.finish_file() : writer_.sync(); !synced) return synced;
  const consensus::Instance before = standing_.last;
  note_durable();
  if ((complete_at_us || standing_.last > before) && !std::exchange(warning_, "").empty()) {
    log_event("the log is being recorded again");
  }
  return {};
}

Status Recorder::list() {
  auto listing = recovery::ArchiveListing::read(arguments_.directory);
  if (!listing) return listing.error();
  const recovery::ArchiveListing before = std::exchange(listing_, std::move(listing).value());
  standing_.gaps = listing_.gaps();
  for (const std::string& damage : listing_.damage) {
    if (std::ranges::count(before.damage, damage) == 0) log_event("warning: " + damage);
  }
  if (listing_.fulls.empty()) return {};
  const recovery::FullBackup& newest = listing_.fulls.back();
  if (!before.fulls.empty() && before.fulls.back().directory == newest.directory) return {};
  log_event("the full backup of instance " + std::to_string(raw(newest.manifest.instance)) +
            " is complete in " + newest.directory);
  restorable_us_ = std::max(restorable_us_, newest.time_us);
  finish_at_ = 0;  // The log expires by whole files.
  return {};
}

void Recorder::note_durable() {
  if (!writer_.last()) return;
  standing_.last = writer_.last()->instance;
  if (listing_.is_end_restorable) restorable_us_ = writer_.last()->time_us;
}

bool Recorder::wants_full() const {
  if (!listing_.is_end_restorable) return true;
  const recovery::FullBackup& newest = listing_.fulls.back();
  // The present build must not replay the commands of an earlier one.
  if (build_watch_ && build_watch_->last_change() >= newest.manifest.instance) return true;
  return newest.manifest.settings != settings_ ||
         std::abs(calendar_.now_us() - newest.time_us) >= schedule_.full_every_seconds * kSecondUs;
}

}  // namespace

Status record_continuously(const BackupArguments& arguments, const RecorderSchedule& schedule) {
  if (const auto config = load_recorded_config(arguments.file); !config) return config.error();
  umask(S_IRWXG | S_IRWXO);
  std::signal(SIGXFSZ, SIG_IGN);  // A limit on the size of files is treated like a full disk.
  auto writer = recovery::ArchiveWriter::open(arguments.directory);
  if (!writer) return writer.error();
  Upkeep upkeep(arguments, schedule);
  Status outcome = Recorder(arguments, schedule, *writer, upkeep).run();
  if (upkeep.join()) return outcome;
  log_event("the full backup that was under way is abandoned");
  std::_Exit(exit_status(outcome));
}

}  // namespace annulus::tools
