#include "perf/bench/execution_scheduling.h"

#include <algorithm>
#include <cstdio>
#include <ctime>
#include <memory>
#include <optional>

#include "dataplane/clock.h"
#include "perf/bench/key_chooser.h"
#include "statemachine/sections.h"

namespace annulus::bench {

using statemachine::Command;
using statemachine::ExecutionMode;
using statemachine::Replies;
using statemachine::Route;
using statemachine::Section;

namespace {

constexpr std::uint8_t kService = 1;
/// Sections that are open at a time: workers are as fast as what feeds them.
constexpr std::uint32_t kSectionsOpen = 2;
constexpr std::uint32_t kTimes = 8;  // that an order is executed in a round
constexpr std::uint32_t kWorkers[] = {2, 4, 8, 16, 32, 64};
constexpr std::uint32_t kReplyBytes = statemachine::kReplyBytesLeast;

/// Of this thread: others may want the core, too.
double cpu_nanos() {
  timespec time{};
  clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time);
  return static_cast<double>(time.tv_sec) * 1e9 + static_cast<double>(time.tv_nsec);
}

/// Has a key class for each key, and no state. Answers that all is well.
class NullService final : public statemachine::OwnedService {
 public:
  static constexpr std::uint32_t kKeys = 1'024;

  const char* name() const override { return "null"; }
  void footprint(std::span<const std::byte> body,
                 statemachine::Footprint& footprint) const override {
    footprint.write(key_of(body));
  }
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    for (std::size_t i = 0; i < commands.size(); ++i) {
      const std::uint32_t key = key_of(commands[i].body);
      routes[i] = {key, key, 0};
    }
  }
  void execute(std::span<const Command> commands, Replies& replies) override {
    for (std::size_t i = 0; i < commands.size(); ++i) {
      replies.done(statemachine::CommandStatus::kOk);
    }
  }
  void execute_owned(std::uint32_t, std::span<const Command> commands, Replies& replies) override {
    execute(commands, replies);
  }
  void set_owners(std::uint32_t) override {}
  std::uint64_t room() const override { return ~std::uint64_t{0}; }
  statemachine::SegmentStore& segments() override { return segments_; }
  Status on_segments_installed() override { return {}; }
  std::uint32_t key_classes() const override { return kKeys; }
  void hashes(std::span<statemachine::ContentHash>) const override {}
  void recompute_hashes(std::span<statemachine::ContentHash>) const override {}

 private:
  static std::uint32_t key_of(std::span<const std::byte> body) {
    return *reinterpret_cast<const u32le*>(body.data());
  }

  statemachine::SegmentStore segments_{kService, 4'096, 1};
};

/// Commands that are executed again and again. Neighbours are for different keys, but for some that
/// are all for one.
class Order {
 public:
  /// So few that they stay in the cache: a learner has just received them.
  static constexpr std::uint32_t kCommands = 512;

  explicit Order(std::uint32_t conflict_percent) : keys_(kCommands) {
    Random random(conflict_percent + 1);
    for (std::uint32_t i = 0; i < kCommands; ++i) {
      constexpr std::uint32_t kOdd = 635;  // no key comes twice
      const bool conflicts = random.below(100) < conflict_percent;
      keys_[i] = conflicts ? 0 : i * kOdd % NullService::kKeys;
      commands_.push_back({&header_, std::as_bytes(std::span{&keys_[i], 1})});
    }
  }
  Order(const Order&) = delete;
  Order& operator=(const Order&) = delete;
  std::span<const Command> commands() const { return commands_; }

 private:
  statemachine::CommandHeader header_{};
  std::vector<u32le> keys_;
  std::vector<Command> commands_;
};

/// One way to execute, with as many workers.
class Way {
 public:
  Way(const ExecutionMode& mode, std::uint32_t workers)
      : name_(mode.name), workers_(workers), entries_(Section::kCommandsMax) {
    if (mode.parallelizer == nullptr) return;
    sections_.emplace(mode.parallelizer({.workers = workers}), workers, kReplyBytes,
                      std::vector<statemachine::Service*>{nullptr, &service_}, sessions_,
                      reply_memory_);
    executors_ = sections_->executors();
  }
  const std::string& name() const { return name_; }
  std::uint32_t workers() const { return workers_; }

  /// Nanoseconds until all are executed and their answers were looked at.
  double execute(std::span<const Command> order, std::uint32_t times) {
    const double begun = cpu_nanos();
    answered_ = 0;
    for (std::uint32_t i = 0; i < times; ++i) execute(order);
    while (sections_ && !sections_->empty()) turn();
    CHECK(answered_ == order.size() * times);
    return cpu_nanos() - begun;
  }

 private:
  void execute(std::span<const Command> order) {
    for (std::size_t first = 0; first < order.size(); first += Section::kCommandsMax) {
      const auto some =
          order.subspan(first, std::min<std::size_t>(Section::kCommandsMax, order.size() - first));
      if (sections_) {
        hand_out(some);
      } else {
        execute_here(some);
      }
    }
  }
  void hand_out(std::span<const Command> commands) {
    Section* section = sections_->draft();
    for (; section == nullptr; section = sections_->draft()) turn();
    statemachine::Domain& domain = *sections_->domain(kService);
    service_.route(commands, {routes_.data(), commands.size()});
    for (std::uint32_t i = 0; i < commands.size(); ++i) {
      section->add({static_cast<std::uint16_t>(i)}, routes_[i],
                   statemachine::Sections::owner(domain, routes_[i]));
    }
    section->replying = true;
    sections_->execute(domain, commands);
    for (++open_; open_ >= kSectionsOpen;) turn();
  }
  void turn() {
    for (dataplane::Stage* executor : executors_) executor->poll(0, ~0u);
    while (const Section* const section = sections_->executed()) {
      for (std::uint64_t left = section->busy(); left != 0; left &= left - 1) {
        look_at_answers(*section, static_cast<std::uint32_t>(std::countr_zero(left)));
      }
      sections_->drop();
      --open_;
    }
  }
  void look_at_answers(const Section& section, std::uint32_t run) {
    const std::byte* at = section.replies.data() + section.answers_at(run);
    const std::byte* const end = at + section.answers(run).bytes;
    for (; at != end; at += sizeof(statemachine::ReplyEntry)) {
      answered_ += reinterpret_cast<const statemachine::ReplyEntry*>(at)->status == 0 ? 1 : 0;
    }
  }
  /// As a worker does that is alone.
  void execute_here(std::span<const Command> commands) {
    std::copy(commands.begin(), commands.end(), run_.begin());
    Replies replies({memory_.get(), kReplyBytes * entries_.size()}, entries_, kReplyBytes);
    service_.execute({run_.data(), commands.size()}, replies);
    for (const Replies::Entry& entry : replies.entries()) {
      answered_ += entry.status == statemachine::CommandStatus::kOk ? 1 : 0;
    }
  }

  const std::string name_;
  const std::uint32_t workers_;
  NullService service_;
  statemachine::SessionTable sessions_{{.sessions_max = 1, .segments_max = 4}};
  statemachine::ReplyMemory reply_memory_{Section::kOpenMax, Section::kCommandsMax, kReplyBytes};
  std::optional<statemachine::Sections> sections_;  // none: there is one worker
  std::vector<dataplane::Stage*> executors_;
  std::uint32_t open_ = 0;  // sections
  std::size_t answered_ = 0;
  std::array<Route, Section::kCommandsMax> routes_;
  std::array<Command, Section::kCommandsMax> run_;
  std::vector<Replies::Entry> entries_;
  const std::unique_ptr<std::byte[]> memory_{new std::byte[kReplyBytes * Section::kCommandsMax]};
};

/// What the rounds came to: ns a command, by way, conflicts and round.
using SchedulingFigures = std::vector<std::array<std::vector<double>, kConflictPercents.size()>>;

std::vector<std::unique_ptr<Way>> all_ways() {
  std::vector<std::unique_ptr<Way>> ways;
  for (const ExecutionMode& mode : statemachine::execution_modes()) {
    if (mode.parallelizer == nullptr) ways.push_back(std::make_unique<Way>(mode, 1));
    for (const std::uint32_t workers : kWorkers) {
      if (mode.parallelizer != nullptr) ways.push_back(std::make_unique<Way>(mode, workers));
    }
  }
  return ways;
}

SchedulingFigures measure(const SchedulingOptions& options,
                          std::vector<std::unique_ptr<Way>>& ways) {
  std::vector<std::unique_ptr<Order>> orders;
  for (const std::uint32_t percent : kConflictPercents) {
    orders.push_back(std::make_unique<Order>(percent));
  }
  SchedulingFigures all(ways.size());
  for (std::size_t j = 0; j < orders.size(); ++j) {
    const std::span<const Command> order = orders[j]->commands();
    for (std::uint32_t round = 0; round <= options.rounds; ++round) {
      for (std::size_t i = 0; i < ways.size(); ++i) {
        ways[i]->execute(order, round == 0 ? kTimes : 1);  // the cache was another's
        if (round == 0) continue;
        const double nanos = ways[i]->execute(order, kTimes);
        all[i][j].push_back(nanos / (kTimes * order.size()));
      }
    }
  }
  return all;
}

/// How many times what `base` took in the same round.
Spread ratio(const std::vector<double>& nanos, const std::vector<double>& base) {
  std::vector<double> ratios;
  for (std::size_t i = 0; i < nanos.size(); ++i) ratios.push_back(nanos[i] / base[i]);
  return spread_of(std::move(ratios));
}

struct Aim {
  const char* mode;
  std::uint32_t workers;
  double most_ns;  // of a command without conflicts; 0: none
  double ratio;    // to the default mode, at least; 0: none
  const char* text;
  const char* estimate;
};
constexpr Aim kAims[] = {
    {"ranges", 8, 5, 0, "at most 5 ns a command", "12 cycles: sorted by owner, an eighth of a run"},
    {"ranges", 64, 10, 0, "at most 10 ns a command", "the same, and two thirds of a run"},
    {"bitmap", 8, 0, 5, "5 times the cost of ranges", "8 bitmaps of 8 KiB for 64 commands"},
    {"graph", 8, 0, 20, "20 times the cost of ranges", "a comparison with each waiting command"},
};

void add_targets(Result& result, const Way& way, double ns, double times_ranges) {
  for (const Aim& aim : kAims) {
    if (aim.mode != way.name() || aim.workers != way.workers()) continue;
    const bool met = aim.ratio == 0 ? ns <= aim.most_ns : times_ranges >= aim.ratio;
    result.targets.push_back({aim.text, aim.estimate, met});
  }
}

/// Points with their spread without conflicts; a dashed line with 5 % of them.
Status draw(const std::string& plot, const std::vector<std::unique_ptr<Way>>& ways,
            const SchedulingFigures& all) {
  std::FILE* gnuplot = popen("gnuplot", "w");
  if (gnuplot == nullptr) return Error{"cannot start gnuplot; install gnuplot-nox"};
  std::fprintf(gnuplot,
               "set terminal pngcairo size 900,600\nset output '%s'\n"
               "set title 'scheduling alone: no conflicts (points), 5 %% of them (dashed)'\n"
               "set grid\nset key outside\nset xlabel 'workers, polled by one core'\n"
               "set ylabel 'ns a command'\nset logscale xy\nset xrange [0.9:70]\n",
               plot.c_str());
  std::string plots;
  std::string mode;
  for (std::size_t i = 0; i < ways.size(); ++i) {
    if (ways[i]->name() != mode) {
      mode = ways[i]->name();
      const std::string color = " lt " + std::to_string(i + 1);
      plots += (plots.empty() ? "plot $" : ", $") + mode + " with yerrorbars lw 2" + color +
               " title '" + mode + "', $" + mode + " using 1:5 with lines dt 2" + color +
               " notitle";
      std::fprintf(gnuplot, "%s$%s << END\n", i == 0 ? "" : "END\n", mode.c_str());
    }
    const Spread free = spread_of(all[i][0]);
    std::fprintf(gnuplot, "%u %g %g %g %g\n", ways[i]->workers(), free.median, free.least,
                 free.most, spread_of(all[i][2]).median);
  }
  std::fprintf(gnuplot, "END\n%s\n", plots.c_str());
  if (pclose(gnuplot) != 0) return Error{plot + ": gnuplot failed; is gnuplot-nox installed?"};
  return {};
}

}  // namespace

Status run_scheduling(const SchedulingOptions& options, Report& report) {
  std::vector<std::unique_ptr<Way>> ways = all_ways();
  const SchedulingFigures all = measure(options, ways);
  const double per_nano = dataplane::TscClock::cycles_per_nano();
  for (std::size_t i = 0; i < ways.size(); ++i) {
    const Way& way = *ways[i];
    // The default mode comes first, with the same numbers of workers.
    std::size_t base = 0;
    while (ways[base]->workers() != way.workers() && base < i) ++base;
    Result result;
    result.experiment = "scheduling";
    result.label = way.name() + ", " + std::to_string(way.workers()) + " polled";
    result.has_latency = false;
    result.config = {{"execution", way.name()},
                     {"workers", std::to_string(way.workers())},
                     {"cores", "1"},
                     {"commands", std::to_string(kTimes * Order::kCommands)}};
    for (std::size_t j = 0; j < kConflictPercents.size(); ++j) {
      const std::string at = "_at_" + std::to_string(kConflictPercents[j]) + "_percent";
      result.extra["ns" + at] = spread_of(all[i][j]).median;
    }
    const Spread free = spread_of(all[i][0]);
    result.per_second = 1e9 / free.median;
    result.extra["cycles"] = free.median * per_nano;
    const Spread times = ratio(all[i][0], all[base][0]);
    if (base != i) note(result, "ratio_to_ranges", times);
    add_targets(result, way, free.median, times.median);
    if (Status added = report.add(result); !added) return added;
  }
  return options.plot.empty() ? Status{} : draw(options.plot, ways, all);
}

}  // namespace annulus::bench
