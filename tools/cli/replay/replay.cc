#include "tools/cli/replay/replay.h"

#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>

#include "node/assembly/backup_build.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/replay/recorded_cluster.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::seconds kReplayProgressEvery{10};

/// The text has milliseconds, and must not name a time before the backup.
std::string full_moment_text(const recovery::FullBackup& full) {
  return restorable_text(full.manifest.instance, full.time_us + 999);
}

}  // namespace

Result<std::unique_ptr<Replay>> Replay::open(recovery::Archive archive, bool accepts_build) {
  for (const std::string& what : archive.listing().damage) {
    std::fprintf(stderr, "warning: %s\n", what.c_str());
  }
  // Replicas replay old commands with their newest settings too, such as a later `skip`.
  const recovery::FullBackup& newest = archive.listing().fulls.back();
  auto cluster = recorded_cluster(newest.manifest, machine_memory_mb());
  if (!cluster) return Error{newest.directory + ": " + cluster.error().message};
  const auto builds = BuildHistory::read(archive.directory(), newest.manifest.cluster);
  std::unique_ptr<Replay> replay(new Replay(std::move(archive), std::move(cluster).value()));
  if (accepts_build) return replay;
  if (!builds) {
    return Error{builds.error().message +
                 ". Replace it from another copy. If this build executes the commands of your "
                 "services as the cluster did, you can also add " +
                 kAcceptBuildFlag};
  }
  replay->build_check_.emplace(replay->groups_.cluster(), *builds);
  return replay;
}

Status Replay::load(const recovery::FullBackup& full) {
  instance_ = full.manifest.instance;
  time_us_ = full.time_us;
  if (Status same = check_build(full); !same) return same;
  cursor_ = archive_.read_from(instance_ + 1);
  Status loaded = groups_.load(full.directory, "loading");
  counted_at_ = Clock::now();
  return loaded;
}

Status Replay::load_before(const Moment& moment) {
  std::string later;
  for (auto full = fulls().rbegin(); full != fulls().rend(); ++full) {
    if (full->manifest.instance >= moment.instance) {
      later = ". The first moment that can be restored is " + full_moment_text(*full);
      continue;
    }
    // An earlier full backup would only lead to the same commands.
    if (Status same = check_build(*full); !same) return same;
    const Status loaded = load(*full);
    if (loaded) return {};
    std::fprintf(stderr, "warning: %s\n", loaded.error().message.c_str());
  }
  return Error{"there is no usable full backup before that moment" + later};
}

const recovery::FullBackup* Replay::next_full() const {
  const auto found = std::ranges::find_if(fulls(), [this](const recovery::FullBackup& full) {
    return full.manifest.instance > instance_;
  });
  return found == fulls().end() ? nullptr : &*found;
}

bool Replay::has_reached(const Moment& moment) const {
  return instance_ + (moment.command == 0 ? 1 : 0) >= moment.instance;
}

Error Replay::stopped_by(const std::string& reason, std::int64_t complete_us) const {
  std::string text = reason + ". The last moment that can be restored before it is " +
                     restorable_text(instance_, complete_us != 0 ? complete_us : time_us_ + 999);
  if (const recovery::FullBackup* const next = next_full()) {
    text += ", and the first one after it is " + full_moment_text(*next);
  }
  return Error{text};
}

Result<bool> Replay::step(const Moment& until, ReplayedGroups::Observer* observer) {
  if (has_reached(until)) return false;
  const auto record = cursor_->next();
  if (!record || *record == nullptr) {
    if (record && next_full() == nullptr) return false;
    return stopped_by(record ? "the end of the log is missing" : record.error().message,
                      cursor_->time_us());
  }
  CHECK((*record)->instance == instance_ + 1);
  batch_.assign(**record);
  if (instance_ + 1 == until.instance) {
    if (until.command >= batch_.commands().size()) {
      return Error{"there is no command " + position_text(until.instance, until.command) +
                   ", because that instance has " + std::to_string(batch_.commands().size()) +
                   "; take the position from `backup find`"};
    }
    batch_.disable_from(until.command);
  }
  Status executed = build_check_ ? build_check_->admit(batch_.delivery()) : Status();
  if (executed) executed = groups_.execute(batch_, observer);
  if (!executed) {
    return stopped_by("instance " + std::to_string(raw(instance_ + 1)) +
                          " cannot be replayed: " + executed.error().message,
                      time_us_);
  }
  count_batch();
  return true;
}

Status Replay::run_to(const Moment& moment) {
  Result<bool> has_more = true;
  while (has_more && *has_more) has_more = step(moment);
  if (!has_more) return has_more.error();
  if (has_reached(moment) || moment == Moment{}) return {};
  return stopped_by("the log has not reached that moment", cursor_->time_us());
}

void Replay::count_batch() {
  ++instance_;
  recorded_us_ += std::max<std::int64_t>(batch_.time_us() - time_us_, 0);
  time_us_ = batch_.time_us();
  commands_ += batch_.commands().size();
  bytes_ += batch_.delivery().value.bytes;
  const auto reports = spent_ / kReplayProgressEvery;
  const Clock::time_point now = Clock::now();
  spent_ += now - std::exchange(counted_at_, now);
  if (spent_ / kReplayProgressEvery == reports) return;
  std::fprintf(stderr, "the replay is at %s\n", recovery::utc_text(time_us_).c_str());
}

std::string Replay::speed_text() const {
  const double seconds = std::max(std::chrono::duration<double>(spent_).count(), 1e-6);
  std::array<char, 256> text{};
  std::snprintf(text.data(), text.size(),
                "replayed %" PRIu64
                " commands (%s) in %.2f s: %.0f per second, %.1f times as fast "
                "as the cluster wrote them",
                commands_, mebibytes_text(bytes_).c_str(), seconds,
                static_cast<double>(commands_) / seconds,
                static_cast<double>(recorded_us_) / 1e6 / seconds);
  return text.data();
}

}  // namespace annulus::tools
