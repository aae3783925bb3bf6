#include "node/assembly/guards/slow_command_watch.h"

#include <algorithm>
#include <cstdio>

#include "dataplane/threads.h"
#include "node/assembly/guards/running_call.h"
#include "services/entity/entity_counters.h"
#include "services/kv_service/kv_description.h"
#include "statemachine/batch/router.h"

namespace annulus::tools {
namespace {

constexpr std::chrono::milliseconds kCheckWorkersEvery{100};
constexpr std::chrono::seconds kSlowAfter{1};
constexpr std::chrono::seconds kLogSlowCommandEvery{10};
constexpr std::chrono::minutes kShowEndedCommandFor{1};

double in_seconds(std::chrono::milliseconds time) {
  return std::chrono::duration<double>(time).count();
}

}  // namespace

SlowCommandWatch::SlowCommandWatch(std::string node,
                                   const std::vector<const statemachine::CallTrace*>& traces,
                                   dataplane::Registry& registry)
    : node_(std::move(node)), registry_(registry) {
  for (const statemachine::CallTrace* const trace : traces) {
    workers_.push_back({.trace = trace,
                        .label = node_ + "." + std::to_string(workers_.size() + 1),
                        .shown_ms = std::make_shared<std::atomic<std::uint64_t>>()});
  }
}

SlowCommandWatch::~SlowCommandWatch() {
  {
    const std::lock_guard lock(mutex_);
    stopping_ = true;
  }
  stop_requested_.notify_one();
  if (thread_.joinable()) thread_.join();
  for (const Worker& worker : workers_) {
    if (!worker.shown_name.empty()) registry_.remove(worker.label);
  }
}

Status SlowCommandWatch::start(std::function<void()> on_check) {
  on_check_ = std::move(on_check);
  return dataplane::start_background_thread(thread_, "command-watch",
                                            "to watch the workers of " + node_, [this] { run(); });
}

void SlowCommandWatch::run() {
  auto checked_at = std::chrono::steady_clock::now();
  std::unique_lock lock(mutex_);
  while (!stop_requested_.wait_for(lock, kCheckWorkersEvery, [this] { return stopping_; })) {
    const auto now = std::chrono::steady_clock::now();
    // If the whole process was paused, the command that it happened to execute is not to blame.
    const Duration elapsed =
        std::min(std::chrono::round<Duration>(now - checked_at), 3 * kCheckWorkersEvery);
    checked_at = now;
    for (Worker& worker : workers_) check(worker, elapsed);
    if (on_check_) on_check_();
  }
}

void SlowCommandWatch::check(Worker& worker, Duration elapsed) {
  const auto before = std::exchange(worker.position, worker.trace->position());
  if (before && worker.position && worker.position->is_same_step(*before)) {
    worker.spent += elapsed;
    if (worker.spent >= kSlowAfter) return report_running(worker);
  } else {
    if (!worker.command.empty()) report_end(worker);
    worker.spent = worker.log_at = {};
  }
  if (!worker.shown_name.empty() && (worker.shown_for += elapsed) > kShowEndedCommandFor) {
    registry_.remove(worker.label);
    worker.shown_name.clear();
  }
}

void SlowCommandWatch::identify(Worker& worker) {
  const bool in_group = worker.position->group != 0;
  worker.command = in_group ? "a transaction" : "a command";
  worker.skip_name.clear();
  worker.timer.clear();
  const auto copy = worker.trace->copy_command(*worker.position);
  if (!copy) return;
  const std::string service = copy->service->name();
  const std::string what = service == "kv" ? statemachine::kv::describe_command(copy->body)
                                           : "a command of service '" + service + "' (" +
                                                 std::to_string(copy->body.size()) + " bytes)";
  worker.command = in_group ? "a transaction with " + what : what;
  // A read has the sequence number of the next write, which must not be skipped in its place.
  const statemachine::Command command{copy->header ? &*copy->header : nullptr, copy->body};
  if (is_sent_as_read(command, copy->group ? &*copy->group : nullptr)) return;
  // Service::owned() changes nothing, although it is not const.
  const auto* const owned = const_cast<statemachine::Service*>(copy->service)->owned();
  if (owned != nullptr && owned->entity_counters() != nullptr) {
    if (const auto timer = owned->entity_counters()->timer_guard().running_in(command.header)) {
      worker.command = "a timer of service '" + service + "'";
      worker.timer = "  It is " + timer_advice(*timer);
      return;
    }
  }
  worker.skip_name = command_name(command);
}

void SlowCommandWatch::report_running(Worker& worker) {
  const bool is_new = worker.command.empty();
  // One command can run several timers.
  if (is_new || (!worker.timer.empty() && worker.spent >= worker.log_at)) identify(worker);
  worker.shown_ms->store(static_cast<std::uint64_t>(worker.spent.count()),
                         std::memory_order_relaxed);
  const std::uint64_t instance = raw(worker.position->instance);
  const std::string name =
      worker.command + (instance == 0 ? "" : " at instance " + std::to_string(instance));
  if (is_new || name != worker.shown_name) show(worker, kSlowCommandStage, name);
  if (worker.spent < worker.log_at) return;
  worker.log_at = worker.spent + kLogSlowCommandEvery;
  const std::string id = worker.skip_name.empty() ? "" : " (command " + worker.skip_name + ")";
  std::fprintf(stderr,
               "warning: %s: has been executing %s for %.0f s%s. Later commands wait for it, and "
               "nodes that share its core are silent, which can look like a lost majority; see "
               "\"A slow command\" in the manual\n%s",
               node_.c_str(), name.c_str(), in_seconds(worker.spent), id.c_str(),
               worker.timer.c_str());
}

void SlowCommandWatch::report_end(Worker& worker) {
  std::fprintf(stderr, "%s: has finished %s after %.1f s\n", node_.c_str(),
               worker.shown_name.c_str(), in_seconds(worker.spent));
  show(worker, kEndedSlowCommandStage, worker.shown_name);
  worker.command.clear();
}

void SlowCommandWatch::show(Worker& worker, std::string_view stage, const std::string& name) {
  registry_.remove(worker.label);
  registry_.add({worker.label, std::string(stage), name,
                 [ms = worker.shown_ms] { return ms->load(std::memory_order_relaxed); }});
  worker.shown_name = name;
  worker.shown_for = {};
}

}  // namespace annulus::tools
