#include "tools/cli/recorder/build_watch.h"

#include <algorithm>
#include <chrono>
#include <cstdio>
#include <utility>

#include "dataplane/threads.h"
#include "recovery/archive/archive.h"
#include "tools/cli/backup/backup_run.h"
#include "tools/cli/backup/backup_sources.h"

namespace annulus::tools {

BuildWatch::~BuildWatch() {
  is_stopping_.store(true, std::memory_order_relaxed);
  if (thread_.joinable()) thread_.join();
}

Status BuildWatch::start() {
  return dataplane::start_background_thread(thread_, "build-watch",
                                            "to ask for the replicas' builds", [this] { run(); });
}

void BuildWatch::run() {
  constexpr std::chrono::milliseconds kObserveEvery{500};
  if (const auto found = BuildHistory::read(directory_, config_.cluster.id)) {
    history_ = stored_ = *found;
  } else {
    std::printf("warning: %s; it is begun anew\n", found.error().message.c_str());
  }
  for (observe(); !is_stopping_.load(std::memory_order_relaxed); observe()) {
    std::this_thread::sleep_for(kObserveEvery);
  }
}

void BuildWatch::observe() {
  const std::vector<BackupSource> replicas = whole_replicas(config_.cluster, ask_cluster(config_));
  if (replicas.empty()) {
    // The servers may have other addresses by now.
    auto config = load_backup_config(config_.path);
    if (config && config->cluster.id == config_.cluster.id) config_ = std::move(config).value();
    return;
  }
  const auto [slowest, fastest] = std::ranges::minmax(replicas, {}, &BackupSource::position);
  history_.observe(builds_of(replicas), passed_.value_or(slowest.position), fastest.position);
  passed_ = slowest.position;
  if (history_ != stored_) store();
  last_change_.store(history_.last_change(), std::memory_order_relaxed);
}

void BuildWatch::store() {
  const auto listing = recovery::ArchiveListing::read(directory_);
  if (listing && !listing->fulls.empty()) {
    history_.forget_before(listing->fulls.front().manifest.instance);
  }
  const Status written = history_.write(directory_, config_.cluster.id);
  if (written) stored_ = history_;
  if (!std::exchange(has_warned_, !written) && !written) {
    std::printf("warning: the replicas' builds are not being recorded: %s\n",
                written.error().message.c_str());
    std::fflush(stdout);
  }
}

}  // namespace annulus::tools
