#include "dataplane/core_loop.h"

#include <poll.h>
#include <sched.h>
#include <sys/prctl.h>
#include <time.h>

#include <algorithm>
#include <array>
#include <optional>
#include <utility>

#include "dataplane/core_map.h"
#include "dataplane/counter_names.h"
#include "dataplane/idle_backoff.h"
#include "dataplane/loop_hints.h"

namespace annulus::dataplane {
namespace {

/// How long a loop keeps a core that nobody else seems to want. Yielding costs 0.6 us, so this is
/// 1 %.
constexpr Nanos kYieldQuantum = 50 * kMicrosecond;
/// A loop that has work keeps the core for longer. A command takes several turns, and would wait
/// for all others after each of them.
constexpr Nanos kBusyYieldQuantum = 500 * kMicrosecond;
/// A yield that took longer let somebody else run: 0.6 us is the system call alone, and the
/// shortest turn of another, with two switches, takes twice this.
constexpr Nanos kContendedYield = 1'500;
/// `sleep` rests only after this long without work where nothing wakes it: what came meanwhile
/// waits for the end of the rest.
constexpr Nanos kAwakeAfterWork = 200 * kMicrosecond;
/// Where others want the core, for work that one stage has for another after a turn without any.
constexpr Nanos kAwakeIfContended = 5 * kMicrosecond;
/// Rests when some stage's input cannot be waited for: the first after work, and the longest. Each
/// is twice as long as the one before.
constexpr Nanos kBlindSleepMin = 50 * kMicrosecond;
constexpr Nanos kBlindSleepMax = kMillisecond;
/// Longest rest otherwise; bounds how late stop() is noticed.
constexpr Nanos kSleepMax = 10 * kMillisecond;
/// The timers of a loop that all input wakes may be this late. Most of them only look into rings or
/// send acknowledgements, and each wake-up takes the CPU from others.
constexpr Nanos kTimerSlack = 500 * kMicrosecond;
/// A command takes several turns. Such a loop asks the kernel for new input only this often in
/// them.
constexpr Nanos kQuietFor = 50 * kMicrosecond;
/// Waking a CPU from its idle state takes longer than a round trip to another process of the same
/// machine. So such a loop takes turns with the others for this long after work, and only then
/// sleeps.
constexpr Nanos kAwakeIfShared = 400 * kMicrosecond;
/// See StallWatch. A loop that spins has its CPU to itself, so old readings are as good.
constexpr Nanos kStallWatchPeriod = 2 * kMillisecond;
constexpr Nanos kStallWatchIfSpinning = 50 * kMillisecond;
/// Stages of one core whose input is waited for; those beyond are treated as having none.
constexpr std::size_t kWaitMax = 64;

/// Workers and storage stages get their work from other stages.
bool can_wait_for_outside_input(const Stage* stage) {
  const std::string role = role_of(stage->name());
  return stage->wait_descriptor() >= 0 || role == "worker" || role == "storage";
}

inline void relax() {
#if defined(__x86_64__)
  __builtin_ia32_pause();
#else
  asm volatile("yield");
#endif
}

}  // namespace

const char* to_string(IdlePolicy policy) {
  switch (policy) {
    case IdlePolicy::kSpin:
      return "spin";
    case IdlePolicy::kYield:
      return "yield";
    case IdlePolicy::kSleep:
      return "sleep";
  }
  return "unknown";
}

Result<IdlePolicy> parse_idle_policy(const std::string& text) {
  for (const IdlePolicy policy : {IdlePolicy::kSpin, IdlePolicy::kYield, IdlePolicy::kSleep}) {
    if (text == to_string(policy)) return policy;
  }
  return Error{"'" + text + "' is not an idle policy; write spin, yield or sleep"};
}

CoreLoop::CoreLoop(std::vector<Stage*> stages, const LoopOptions& options, Clock& clock)
    : options_(options), clock_(clock) {
  CHECK(options.budget > 0 && options.stall_threshold > 0);
  set_stages(std::move(stages));
}

void CoreLoop::set_stages(std::vector<Stage*> stages) {
  stages_ = std::move(stages);
  woken_ = std::any_of(stages_.begin(), stages_.end(),
                       [](const Stage* stage) { return stage->wait_descriptor() >= 0; });
  is_woken_by_all_input_ =
      options_.has_all_stages && std::ranges::all_of(stages_, can_wait_for_outside_input);
  quiet_until_ = 0;
  stopped_.store(false, std::memory_order_relaxed);
}

void CoreLoop::run() {
  CHECK(!stages_.empty());
  // Timers of this thread may otherwise fire 50 us late.
  if (options_.idle != IdlePolicy::kSpin) prctl(PR_SET_TIMERSLACK, 1);
  const bool spins = options_.idle == IdlePolicy::kSpin;
  const RunDelay delay;
  Nanos last = clock_.now();
  std::optional<IdleBackoff> backoff;
  if (activity_ != nullptr) backoff.emplace(*activity_, stages_, last);
  stall_watch_.emplace(last, spins ? kStallWatchIfSpinning : kStallWatchPeriod);
  slowest_ = {};
  last_work_ = last;
  last_yield_ = last;
  blind_rest_ = kBlindSleepMin;
  stays_awake_ = options_.idle != IdlePolicy::kSleep;
  contended_ = true;  // until a yield shows otherwise
  while (!stopped_.load(std::memory_order_relaxed)) {
    const Nanos now = clock_.now();
    const Nanos gap = now - std::max(last, std::exchange(slept_until_, 0));
    note_gap(now, gap);
    if (options_.idle != IdlePolicy::kSpin && contention_.wants_sample(now, gap)) {
      const std::optional<Nanos> waited = delay.read();
      contention_.sample(now, gap, waited);
      counters_[LoopCounter::kWaitedNanos].set(static_cast<std::uint64_t>(waited.value_or(0)));
    }
    last = now;
    const Turn done = turn(now);
    counters_[LoopCounter::kTurns].add();
    if (done.work != 0) {
      last_work_ = now;
      blind_rest_ = kBlindSleepMin;
      if (backoff) backoff->note_work(now);
    } else {
      counters_[LoopCounter::kIdleTurns].add();
    }
    // Timers may fire that much late: some stages set short ones only to look for input.
    const Nanos backoff_time =
        backoff && done.work == 0 && done.deadline > now ? backoff->sleep_time(now) : 0;
    if (backoff_time != 0) {
      sleep(now, now + backoff_time, backoff_time);
    } else if (options_.idle != IdlePolicy::kSpin) {
      offer(now, done);
    } else {
      stays_awake_ = true;
      if (done.work == 0) relax();
    }
  }
}

/// Gives the core to others, if this is the time for it.
void CoreLoop::offer(Nanos now, const Turn& done) {
  const bool sleeps = options_.idle == IdlePolicy::kSleep;
  if (is_woken_by_all_input_ && (sleeps || contention_.is_shared(now))) {
    return wait_for_input(now, done);
  }
  const bool rests_at_once = contention_.contended() || (sleeps && woken_);
  const Nanos idle_for = now - last_work_;
  const bool rests = contention_.contended()
                         ? idle_for >= kAwakeIfContended
                         : rests_at_once || (sleeps && idle_for >= kAwakeAfterWork);
  const bool idle = done.work == 0;
  // A stage that is due and finds nothing looks for what cannot be waited for, such as writes. They
  // are worth staying awake for a little, not the whole share of a core that others want.
  const bool looks = idle_for < kAwakeAfterWork || !contention_.contended();
  const Nanos until = looks ? done.deadline : std::max(done.deadline, now + kBlindSleepMin);
  const Nanos quantum = !idle ? kBusyYieldQuantum : contended_ ? 0 : kYieldQuantum;
  if (idle && rests && until > now) {
    sleep(now, until, blind_rest_);
    blind_rest_ = std::min(2 * blind_rest_, kBlindSleepMax);
  } else if (!rests_at_once && now - last_yield_ >= quantum) {
    yield(now);
  } else if (idle) {
    relax();
  }
}

void CoreLoop::wait_for_input(Nanos now, const Turn& done) {
  // The stages have just read what there was.
  quiet_stages_ = ~std::uint64_t{0};
  if (now >= quiet_until_) quiet_until_ = now + kQuietFor;
  const bool is_wanted = options_.idle == IdlePolicy::kSleep || contention_.contended();
  if (done.work != 0) {
    stays_awake_ = !is_wanted;
  } else if (done.deadline > now && (is_wanted || now - last_work_ >= kAwakeIfShared)) {
    sleep(now, std::max(done.deadline, now + kTimerSlack), kBlindSleepMax);
  } else if (now - last_work_ < kAwakeAfterWork || !contention_.contended()) {
    yield(now);
  } else {
    sleep(now, now + kBlindSleepMin, kBlindSleepMin);
  }
}

CoreLoop::Turn CoreLoop::turn(Nanos now) {
  Turn done;
  std::uint64_t before = cycles_now();
  loop_hints.stays_awake = stays_awake_;
  std::uint64_t quiet = now < quiet_until_ ? quiet_stages_ : 0;
  for (Stage* stage : stages_) {
    loop_hints.is_input_quiet = (quiet & 1U) != 0;
    quiet >>= 1U;
    const PollResult result = stage->poll(now, options_.budget);
    const std::uint64_t after = cycles_now();
    // The counter begins again when a machine that slept goes on.
    const std::uint64_t cycles = after > before ? after - before : 0;
    before = after;
    Counters<StageCounter>& counters = stage->stage_counters();
    counters[StageCounter::kTurns].add();
    if (result.work != 0) {
      counters[StageCounter::kUsefulTurns].add();
      counters[StageCounter::kItems].add(result.work);
      counters[StageCounter::kUsefulCycles].add(cycles);
    } else {
      counters[StageCounter::kIdleCycles].add(cycles);
    }
    if (cycles > counters[StageCounter::kLongestTurnCycles].get()) {
      counters[StageCounter::kLongestTurnCycles].set(cycles);
    }
    if (cycles > long_turn_cycles_) [[unlikely]] {
      counters[StageCounter::kLongTurns].add();
      counters[StageCounter::kLongTurnCycles].add(cycles);
      if (cycles > slowest_.cycles) slowest_ = {stage->name(), cycles};
    }
    done.work += result.work;
    done.deadline = std::min(done.deadline, result.deadline);
  }
  loop_hints = {};
  return done;
}

inline void CoreLoop::note_gap(Nanos now, Nanos gap) {
  const SlowTurn slowest = std::exchange(slowest_, {});
  if (gap <= options_.stall_threshold) [[likely]]
    return stall_watch_->on_turn(now);
  stall_watch_->on_stall(now, gap, stages_.size() == 1 ? stages_[0]->name() : slowest.stage);
  counters_[LoopCounter::kStalls].add();
  counters_[LoopCounter::kStalledNanos].add(static_cast<std::uint64_t>(gap));
  stalls_.record(static_cast<std::uint64_t>(gap));
}

void CoreLoop::yield(Nanos now) {
  const Nanos before = clock_.now();
  sched_yield();
  contended_ = clock_.now() - before > kContendedYield;
  last_yield_ = now;
  quiet_until_ = 0;
  stays_awake_ = true;
  counters_[LoopCounter::kYields].add();
}

/// `blind_max` limits the sleep if some stage's input cannot be waited for.
void CoreLoop::sleep(Nanos now, Nanos deadline, Nanos blind_max) {
  if (std::exchange(stays_awake_, false) && woken_) return;  // The stages first need a last look.
  std::array<pollfd, kWaitMax> waits;  // by stage; the kernel skips a descriptor of -1
  const nfds_t count = std::min(stages_.size(), kWaitMax);
  Nanos longest = std::min(count < stages_.size() ? blind_max : kSleepMax, deadline - now);
  for (nfds_t i = 0; i < count; ++i) {
    waits[i] = {stages_[i]->wait_descriptor(), POLLIN, 0};
    if (waits[i].fd < 0) longest = std::min(longest, blind_max);
  }
  const timespec timeout{longest / kSecond, longest % kSecond};
  const int readable = ppoll(waits.data(), count, &timeout, nullptr);
  const Nanos woken = clock_.now();
  counters_[LoopCounter::kSleeps].add();
  counters_[LoopCounter::kSleptNanos].add(static_cast<std::uint64_t>(woken - now));
  slept_until_ = now + longest;
  stall_watch_->on_rest(std::min(woken - now, longest));

  // A thread that comes back late may have lost its CPU after the kernel had looked.
  const bool is_fresh = is_woken_by_all_input_ && readable >= 0 && woken < slept_until_ + kQuietFor;
  quiet_until_ = is_fresh ? woken + kQuietFor : 0;
  quiet_stages_ = 0;
  for (nfds_t i = 0; i < count; ++i) quiet_stages_ |= std::uint64_t{waits[i].revents == 0} << i;
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::LoopCounter, "turns", "idle_turns", "yields", "sleeps", "slept_nanos",
              "stalls", "stalled_nanos", "waited_nanos");
