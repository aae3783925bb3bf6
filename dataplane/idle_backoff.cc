#include "dataplane/idle_backoff.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <utility>

#include "dataplane/core_map.h"

namespace annulus::dataplane {
namespace {

/// All cores read the shared counts, so a busy stage changes them only this often.
constexpr Nanos kCountInterval = 2 * kMillisecond;

std::uint64_t useful_turns_of(const Stage& stage) {
  return stage.stage_counters()[StageCounter::kUsefulTurns].get();
}

}  // namespace

Result<std::shared_ptr<SharedActivity>> map_activity(const std::string& directory) {
  std::error_code ignored;  // open() reports it
  std::filesystem::create_directories(directory, ignored);
  const std::string path = directory + "/activity";
  const int file = open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
  // With its block allocated, writing to the mapping does not fail on a full disk.
  int error = file < 0 ? errno : posix_fallocate(file, 0, sizeof(SharedActivity));
  void* memory = MAP_FAILED;
  if (error == 0) {
    memory = mmap(nullptr, sizeof(SharedActivity), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED) error = errno;
  }
  if (file >= 0) close(file);
  if (error != 0) {
    return Error{path + " cannot be shared: " + std::strerror(error) +
                 "; the idle policy 'doze' needs a directory that this user may write to"};
  }
  return std::shared_ptr<SharedActivity>(
      static_cast<SharedActivity*>(memory),
      [](SharedActivity* activity) { munmap(activity, sizeof(SharedActivity)); });
}

IdleBackoff::IdleBackoff(SharedActivity& activity, const std::vector<Stage*>& stages, Nanos now)
    : activity_(activity),
      requests_(activity.requests.load(std::memory_order_relaxed)),
      executions_(activity.executions.load(std::memory_order_relaxed)),
      awake_until_(now + kAwakeFor) {
  for (const Stage* stage : stages) {
    const std::string role = role_of(stage->name());
    if (role == "proxy") sources_.push_back({stage, &activity.requests, useful_turns_of(*stage)});
    if (role == "worker")
      sources_.push_back({stage, &activity.executions, useful_turns_of(*stage)});
  }
}

void IdleBackoff::note_work(Nanos now) {
  for (Source& source : sources_) {
    const std::uint64_t turns = useful_turns_of(*source.stage);
    if (std::exchange(source.useful_turns, turns) == turns || now < source.quiet_until) continue;
    source.quiet_until = now + kCountInterval;
    source.count->fetch_add(1, std::memory_order_relaxed);
  }
}

Nanos IdleBackoff::sleep_time(Nanos now) {
  const std::uint64_t executions = activity_.executions.load(std::memory_order_relaxed);
  if (std::exchange(executions_, executions) != executions) awake_until_ = now + kAwakeFor;
  const std::uint64_t requests = activity_.requests.load(std::memory_order_relaxed);
  if (std::exchange(requests_, requests) != requests) alert_until_ = now + kAlertFor;
  if (now < awake_until_) return 0;
  return now < alert_until_ ? kAlertSleep : kIdleSleep;
}

}  // namespace annulus::dataplane
