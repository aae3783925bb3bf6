// A library that perf/stepped_cluster.py preloads into unchanged `annulus` processes in Valgrind.
// It makes each core wait until the script lets it run, gives the stages the script's time, and has
// callgrind write the instructions of each poll. It also works with earlier releases, so it may
// rely only on Stage, TscClock::now(), CoreLoop::stages(), and the first two members of Host.
#include <pthread.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#include <valgrind/callgrind.h>
#include <valgrind/valgrind.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <deque>
#include <numeric>
#include <string>
#include <vector>

#include "dataplane/core_loop.h"
#include "dataplane/core_map.h"

namespace annulus::perf {
namespace {

using dataplane::PollResult;
using dataplane::Stage;

/// The script's permission to run until a turn finds no work. The answer is the work done.
struct Step {
  Nanos now = 0;
  std::uint32_t turns_max = 0;
  std::uint32_t counting = 0;
};

/// The step of the stage that this thread is polling, if any.
[[gnu::tls_model("initial-exec")]] thread_local constinit const Step* polled_step = nullptr;

const char* required_variable(const char* name) {
  const char* const value = std::getenv(name);
  if (value != nullptr) return value;
  std::fprintf(stderr, "error: %s is not set; run perf/instructions.py\n", name);
  _exit(1);
}

/// The first stage of a core. Its poll blocks between steps.
class Stepper final : public Stage {
 public:
  /// Connects to the script and sends it the names of the core's stages.
  explicit Stepper(const std::vector<Stage*>& stages)
      : socket_(socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0)) {
    sockaddr_un address{.sun_family = AF_UNIX};
    std::snprintf(address.sun_path, sizeof address.sun_path, "%s",
                  required_variable("STEPPED_CORES_SOCKET"));
    if (connect(socket_, reinterpret_cast<sockaddr*>(&address), sizeof address) != 0) {
      std::perror(address.sun_path);
      _exit(1);
    }
    std::string names;
    for (const Stage* stage : stages) names += std::string(stage->name()) + ' ';
    send(socket_, names.data(), names.size(), MSG_NOSIGNAL);
  }
  ~Stepper() override { close(socket_); }

  PollResult poll(Nanos, std::uint32_t) override {
    const bool step_continues = turns_ < step_.turns_max && work_ != work_before_turn_;
    if (!step_continues) wait_for_step();
    ++turns_;
    work_before_turn_ = work_;
    // Reported work keeps the loop from sleeping.
    return {.work = 1};
  }
  const char* name() const override { return "stepper"; }

  PollResult poll_stage(Stage& stage, std::uint32_t budget) {
    polled_step = &step_;
    const PollResult result =
        step_.counting != 0 ? poll_counted(stage, budget) : stage.poll(step_.now, budget);
    polled_step = nullptr;
    work_ += result.work;
    // The process watches this counter to see that the stage is alive.
    stage.stage_counters()[dataplane::StageCounter::kTurns].add();
    return result;
  }

 private:
  void wait_for_step() {
    if (turns_ != 0) send(socket_, &work_, sizeof work_, MSG_NOSIGNAL);
    const bool was_counting = step_.counting != 0;
    ssize_t received = 0;
    do {
      received = recv(socket_, &step_, sizeof step_, 0);
    } while (received < 0 && errno == EINTR);
    // The script ends a process by closing the connection, and callgrind then writes the rest.
    if (received != sizeof step_) _exit(0);
    if (step_.counting != 0 && !was_counting) {
      CALLGRIND_START_INSTRUMENTATION;
      CALLGRIND_TOGGLE_COLLECT;  // Threads that are not cores go on collecting.
    } else if (step_.counting == 0 && was_counting) {
      CALLGRIND_STOP_INSTRUMENTATION;
    }
    turns_ = 0;
    work_ = 0;
  }

  PollResult poll_counted(Stage& stage, std::uint32_t budget) const {
    CALLGRIND_TOGGLE_COLLECT;
    const PollResult result = stage.poll(step_.now, budget);
    CALLGRIND_TOGGLE_COLLECT;
    const std::string trigger = std::string(stage.name()) + (result.work != 0 ? " work" : " idle");
    CALLGRIND_DUMP_STATS_AT(trigger.c_str());
    return result;
  }

  const int socket_;
  Step step_;
  std::uint32_t turns_ = 0;  // of the present step
  std::uint64_t work_ = 0;   // of the present step
  std::uint64_t work_before_turn_ = 0;
};

/// Takes the place of a stage in the core's loop.
class SteppedStage final : public Stage {
 public:
  SteppedStage(Stage& stage, Stepper& stepper) : stage_(stage), stepper_(stepper) {}
  PollResult poll(Nanos, std::uint32_t budget) override {
    return stepper_.poll_stage(stage_, budget);
  }
  const char* name() const override { return stage_.name(); }

 private:
  Stage& stage_;
  Stepper& stepper_;
};

/// Valgrind's macro does not tell the compiler that the call changes the vector registers. A call
/// through a pointer that the compiler cannot see through does.
void (*const volatile call_original)(OrigFn, void*) = [](OrigFn function, void* argument) {
  CALL_FN_v_W(function, argument);
};
void (*const volatile call_original_with)(OrigFn, void*, const void*) =
    [](OrigFn function, void* first, const void* second) { CALL_FN_v_WW(function, first, second); };
Nanos (*const volatile call_original_clock)(OrigFn, void*) = [](OrigFn function, void* clock) {
  Nanos now = 0;
  CALL_FN_W_W(now, function, clock);
  return now;
};

/// Reports the script's number of CPUs, so that the cores are planned alike on every machine.
dataplane::Host* with_cpus_of_script(dataplane::Host* host) {
  host->online.resize(std::strtoul(required_variable("STEPPED_CORES_CPUS"), nullptr, 10));
  std::iota(host->online.begin(), host->online.end(), 0);
  host->cpus = host->online;
  return host;
}

}  // namespace

// Valgrind calls the following functions instead of those whose mangled names they contain.
extern "C" void I_WRAP_SONAME_FNNAME_ZU(NONE, _ZN7annulus9dataplane8CoreLoop3runEv)(
    dataplane::CoreLoop* loop) {
  OrigFn run;
  VALGRIND_GET_ORIG_FN(run);
  auto& stages = const_cast<std::vector<Stage*>&>(loop->stages());
  Stepper stepper(stages);
  std::deque<SteppedStage> stepped;
  std::vector<Stage*> others = {&stepper};
  for (Stage* stage : stages) others.push_back(&stepped.emplace_back(*stage, stepper));
  stages.swap(others);
  call_original(run, loop);
  stages.swap(others);
}

/// Workers time their commands. By the real clock, Valgrind would make cheap ones seem costly, and
/// the work of reporting them would depend on the speed of the machine.
extern "C" Nanos I_WRAP_SONAME_FNNAME_ZU(NONE, _ZN7annulus9dataplane8TscClock3nowEv)(void* clock) {
  OrigFn now;
  VALGRIND_GET_ORIG_FN(now);
  return polled_step != nullptr ? polled_step->now : call_original_clock(now, clock);
}

extern "C" dataplane::Host* I_WRAP_SONAME_FNNAME_ZZ(NONE, ZuZZN7annulus9dataplane9thisZuhostERKZa)(
    dataplane::Host* host, const std::string* device) {
  OrigFn this_host;
  VALGRIND_GET_ORIG_FN(this_host);
  call_original_with(this_host, host, device);
  return with_cpus_of_script(host);
}

/// In earlier releases the function has no parameter.
extern "C" dataplane::Host* I_WRAP_SONAME_FNNAME_ZU(NONE, _ZN7annulus9dataplane9this_hostEv)(
    dataplane::Host* host) {
  OrigFn this_host;
  VALGRIND_GET_ORIG_FN(this_host);
  call_original(this_host, host);
  return with_cpus_of_script(host);
}

/// The reported CPUs need not exist, so no thread is bound to one.
extern "C" int pthread_setaffinity_np(pthread_t, std::size_t, const cpu_set_t*) noexcept {
  return 0;
}

}  // namespace annulus::perf
