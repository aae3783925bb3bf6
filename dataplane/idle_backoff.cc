#include "dataplane/idle_backoff.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <filesystem>
#include <utility>

#include "dataplane/core_map.h"
#include "dataplane/threads.h"

namespace annulus::dataplane {
namespace {

/// A change of the counts may wake a thread, so a busy stage makes one only this often.
constexpr Nanos kRequestInterval = 2 * kMillisecond;
constexpr Nanos kExecutionInterval = 10 * kMillisecond;

std::uint64_t turns_for_users(const Stage& stage) {
  return stage.stage_counters()[StageCounter::kUsefulTurns].get() - stage.upkeep_turns();
}

/// Counts in a mapped file. The first store after each writeback of its page can wait for the file
/// system's journal, so a thread stores on behalf of the cores.
class MappedActivity final : public SharedActivity {
 public:
  explicit MappedActivity(ActivityCounts* mapped) { shared = mapped; }
  ~MappedActivity() override {
    stops_ = true;
    publish();
    if (thread_.joinable()) thread_.join();
    munmap(shared, sizeof *shared);
  }

  Status start() {
    return start_background_thread(thread_, "doze-waker", "to wake dozing cores",
                                   [this] { run(); });
  }
  void publish() override {
    ++wake_ups_;
    wake_ups_.notify_one();
  }

 private:
  void run() {
    for (std::uint32_t seen = wake_ups_; !stops_; seen = wake_ups_) {
      shared->requests += own.requests.exchange(0);
      shared->executions += own.executions.exchange(0);
      wake_ups_.wait(seen);
    }
  }

  // publish() raises wake_ups_ after a change of `own` or stops_, and run() reads it before them.
  std::atomic<std::uint32_t> wake_ups_{0};
  std::atomic<bool> stops_{false};
  std::thread thread_;
};

}  // namespace

Result<std::shared_ptr<SharedActivity>> map_activity(const std::string& directory) {
  std::error_code ignored;  // open() reports it
  std::filesystem::create_directories(directory, ignored);
  const std::string path = directory + "/activity";
  const int file = open(path.c_str(), O_RDWR | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0600);
  // With its block allocated, writing to the mapping does not fail on a full disk.
  int error = file < 0 ? errno : posix_fallocate(file, 0, sizeof(ActivityCounts));
  void* memory = MAP_FAILED;
  if (error == 0) {
    memory = mmap(nullptr, sizeof(ActivityCounts), PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
    if (memory == MAP_FAILED) error = errno;
  }
  if (file >= 0) close(file);
  if (error != 0) {
    return Error{path + " cannot be shared: " + std::strerror(error) +
                 "; the idle policy 'doze' needs a directory that this user may write to"};
  }
  auto activity = std::make_shared<MappedActivity>(static_cast<ActivityCounts*>(memory));
  if (Status started = activity->start(); !started) return started.error();
  return std::shared_ptr<SharedActivity>(std::move(activity));
}

IdleBackoff::IdleBackoff(SharedActivity& activity, const std::vector<Stage*>& stages, Nanos now)
    : activity_(activity),
      requests_(activity.shared->requests.load(std::memory_order_relaxed)),
      executions_(activity.shared->executions.load(std::memory_order_relaxed)),
      awake_until_(now + kAwakeFor) {
  for (const Stage* stage : stages) {
    const std::string role = role_of(stage->name());
    if (role == "proxy")
      sources_.push_back({stage, &activity.own.requests, turns_for_users(*stage)});
    if (role == "worker")
      sources_.push_back({stage, &activity.own.executions, turns_for_users(*stage)});
  }
}

void IdleBackoff::note_work(Nanos now) {
  for (Source& source : sources_) {
    const std::uint64_t turns = turns_for_users(*source.stage);
    if (std::exchange(source.turns, turns) == turns || now < source.quiet_until) continue;
    const bool is_request = source.count == &activity_.own.requests;
    if (is_request && now + kAlertFor < awake_until_) continue;  // No core would sleep anyway.
    source.quiet_until = now + (is_request ? kRequestInterval : kExecutionInterval);
    source.count->fetch_add(1, std::memory_order_relaxed);
    activity_.publish();
  }
}

Nanos IdleBackoff::sleep_time(Nanos now) {
  const std::uint64_t executions = activity_.shared->executions.load(std::memory_order_relaxed);
  if (std::exchange(executions_, executions) != executions) awake_until_ = now + kAwakeFor;
  const std::uint64_t requests = activity_.shared->requests.load(std::memory_order_relaxed);
  if (std::exchange(requests_, requests) != requests) alert_until_ = now + kAlertFor;
  if (now < awake_until_) return 0;
  return now < alert_until_ ? kAlertSleep : kIdleSleep;
}

}  // namespace annulus::dataplane
