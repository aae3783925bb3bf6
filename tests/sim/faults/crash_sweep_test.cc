// A replica may crash at any point of a cut, an image, a root, a trim, a fetch or an import.
// Nothing that was acknowledged is lost, and the replicas agree. Run it in the repository's root.
#include "tests/sim/faults/crash_sweep.h"

#include <gtest/gtest.h>
#include <sys/prctl.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <utility>

#include "recovery/log/log_format.h"
#include "tests/sim/cluster/cluster.h"
#include "tests/sim/cluster/testbed.h"
#include "tests/sim/defects/defect.h"

namespace annulus::sim {
namespace {

using consensus::MessageType;

constexpr Nanos kStepLimit = 20 * kSecond;

/// Three replicas write checkpoints under load. The last one stays away until the acceptors have
/// trimmed their logs past its checkpoint, and then fetches what it lacks.
class ClusterScenario final : public NetworkObserver {
 public:
  explicit ClusterScenario(CrashSweep& sweep) : sweep_(sweep) {
    for (std::uint32_t i = 0; i < cluster_.machines().acceptor_count(); ++i) {
      sweep.watch_trims(*cluster_.machines().acceptors[i].platter, "acceptor " + std::to_string(i),
                        [this] { cluster_.on_fault({.kind = FaultKind::kPowerCut}); });
    }
    // The first replica would add only time. The second has two workers, and the last one fetches.
    for (std::uint32_t i = 1; i < cluster_.machines().replica_count(); ++i) {
      sweep.watch_state_file(*cluster_.machines().learners[i].platter,
                             "replica " + std::to_string(i), [this, i] { crash(i); });
    }
    cluster_.hosts().add_observer(*this);
  }

  void run() {
    const consensus::Learner& absent = cluster_.machines().learners[kReceiver].node->learner();
    run_until("the first trim", [&] { return trimmed_below() > consensus::kFirstInstance; });
    if (!sweep_.has_crashed()) crash(kReceiver);
    run_until("a trim past the absent replica",
              [&] { return trimmed_below() > absent.delivered_below(); });
    if (!sweep_.has_crashed()) {
      cluster_.on_fault(
          {.kind = FaultKind::kRestart, .a = cluster_.machines().acceptor_count() + kReceiver});
    }
    is_fetching_ = true;
    run_until("the fetch", [&] { return cluster_.machines().learners[kReceiver].holds_state(); });
    is_fetching_ = false;
    run_until("the end of the load", [&] { return is_finished(); });
    // These commands meet the recovery. The rest of the load would take most of the sweep's time.
    cluster_.end_load_after(10);
    restart_and_finish();
    sweep_.stop();
    if (!world_.failure().failed()) cluster_.check_end();
    sweep_.finish(world_.failure().what());
  }

  void on_transmit(Nanos, std::uint32_t, const Endpoint&, std::span<const std::byte>,
                   std::span<const std::byte>) override {}

  /// Each message of the fetch is a point for the receiver, and one for the giver.
  void on_deliver(Nanos, std::uint32_t end, std::span<const std::byte> head) override {
    const auto& header = *reinterpret_cast<const dataplane::FrameHeader*>(head.data());
    const auto type = static_cast<MessageType>(header.type);
    const bool is_request = type == MessageType::kStateAsk || type == MessageType::kStatePull;
    const bool is_answer = type == MessageType::kStateManifest || type == MessageType::kStateChunk;
    if (!is_fetching_ || !(is_request || is_answer)) return;
    const std::uint32_t from = header.sender - raw(learner_id(0));
    const std::uint32_t to = end - cluster_.machines().acceptor_count();
    if ((is_request ? from : to) != kReceiver) return;
    const std::string step = "a message of type " + std::to_string(header.type) + " arrives";
    if (sweep_.fork_at("fetch, receiver", step + " and the receiver crashes")) crash(kReceiver);
    if (sweep_.fork_at("fetch, giver", step + " and the giver crashes")) {
      crash(is_request ? to : from);
    }
  }

 private:
  static constexpr std::uint32_t kReceiver = 2;

  static ClusterPlan plan() {
    ClusterPlan plan;
    plan.learners.assign(3, consensus::kAllPartitions);
    plan.durable = plan.checkpoints = true;
    plan.packet_bytes_max = plan.frame_bytes_max = 8'972;
    plan.value_bytes_max = 8'192;
    plan.window = 16;
    plan.learner_window = 64;
    plan.retain = consensus::kUndecidedMax;
    plan.log_blocks = 160;
    for (EnginePlan& engine : plan.engines) engine.cut_bytes = 8U << 10U;
    plan.engines[1].workers = 2;
    return plan;
  }

  void crash(std::uint32_t replica) {
    cluster_.on_fault(
        {.kind = FaultKind::kCrash, .a = cluster_.machines().acceptor_count() + replica});
  }
  consensus::Instance trimmed_below() const {
    consensus::Instance lowest{~std::uint64_t{0}};
    for (std::uint32_t i = 0; i < cluster_.machines().acceptor_count(); ++i) {
      lowest = std::min(lowest,
                        cluster_.machines().acceptors[i].node->acceptor().window().trimmed_below());
    }
    return lowest;
  }
  bool is_finished() const { return cluster_.clients_done() && cluster_.caught_up(); }

  /// A run that has crashed at its point skips the rest of the scenario.
  void run_until(const std::string& goal, const std::function<bool()>& is_reached) {
    const auto is_over = [&] { return sweep_.has_crashed() || is_reached(); };
    if (is_over() || world_.run(is_over, world_.now() + kStepLimit)) return;
    world_.failure().set("the scenario does not reach " + goal);
  }

  /// A replica may still write, and so crash, while the cluster comes to rest.
  void restart_and_finish() {
    for (bool is_last = false; !is_last;) {
      const bool had_crashed = sweep_.has_crashed();
      world_.run([] { return false; }, world_.now() + kMillisecond);
      cluster_.restart_all();
      const auto finished = [&] { return is_finished(); };
      world_.run(finished, world_.now() + kStepLimit);
      world_.run([] { return false; }, world_.now() + 2 * kMillisecond);
      if (!world_.run(finished, world_.now() + kStepLimit)) {
        world_.failure().set("liveness: there is work left:" + cluster_.describe_unfinished());
      }
      is_last = had_crashed == sweep_.has_crashed();
    }
  }

  CrashSweep& sweep_;
  World world_{1, plan().packet_bytes_max};
  Cluster cluster_{world_, plan(), {.commands = 600, .duration = 40 * kMillisecond}, Rng(1)};
  bool is_fetching_ = false;
};

/// A file of a cluster that the release 06c1935 ran. See
/// tests/cluster/storage/released_checkpoints.py.
std::shared_ptr<Platter> released_file(const std::string& path, std::uint64_t blocks) {
  const std::string command =
      "tar -xOf tests/cluster/released/checkpoint_3_partitions_1.tar.xz --occurrence ./" + path;
  std::FILE* const file = popen(command.c_str(), "r");
  CHECK(file != nullptr);
  auto platter = std::make_shared<Platter>(blocks, DiskQuality{}, Rng(blocks));
  constexpr std::array<std::byte, recovery::kBlockBytes> kZeros{};
  std::array<std::byte, recovery::kBlockBytes> block{};
  for (std::uint64_t at = 0; std::fread(block.data(), block.size(), 1, file) == 1; ++at) {
    if (block != kZeros) platter->write(at * block.size(), block);
  }
  CHECK(pclose(file) == 0);
  return platter;
}

/// A cluster starts on the logs and checkpoints of an earlier release, and a client writes. The
/// first replica crashes, and must recover from its own disk. The second one shows what is right.
class ImportScenario {
 public:
  explicit ImportScenario(CrashSweep& sweep) : sweep_(sweep), bed_(options()) {
    store_reports().clear();
    sweep.watch_state_file(*bed_.platter(kVictim), "the importing replica",
                           [this] { bed_.crash(kVictim); });
  }

  void run() { sweep_.finish(run_and_check()); }

 private:
  static constexpr std::uint32_t kVictim = Testbed::kFirstReplica;
  /// The second root replaces the old head, and the third may use the old checkpoint's space.
  static constexpr std::uint64_t kRoots = 3;

  static std::string& store_reports() {
    static std::string reports;
    return reports;
  }
  static TestbedOptions options() {
    constexpr std::uint32_t kLogBlocks = 4'096;
    TestbedOptions options{.clients = 1, .log_blocks = kLogBlocks, .has_btree = true};
    for (std::uint32_t i = 0; i < Testbed::kFirstReplica; ++i) {
      options.platters[i] =
          released_file("acceptor" + std::to_string(i + 1) + "/acceptor.log", kLogBlocks);
    }
    for (std::uint32_t i = 0; i < options.replicas; ++i) {
      options.platters[Testbed::kFirstReplica + i] =
          released_file("replica" + std::to_string(i + 1) + "/replica.state", 32'768);
    }
    std::array<std::byte, recovery::kBlockBytes> block{};
    options.platters[0]->read(0, block);
    const auto& log = *reinterpret_cast<const recovery::Superblock*>(block.data());
    options.identity = {log.header.cluster, 101};
    options.recovery.store.cut_bytes_least = options.recovery.store.replay_bytes = 64U << 10U;
    options.recovery.store.pack_bytes = 2U << 20U;  // Each point costs a whole import.
    options.recovery.store.tell = [](const std::string& text) { store_reports() += text; };
    return options;
  }

  bool has_failed() const { return !sweep_.failure().empty(); }
  std::uint64_t roots() { return bed_.counter(kVictim, "checkpoint", "done"); }

  std::string run_and_check() {
    LoadClient& client = bed_.client(0);
    bool is_started = false;
    const auto run_until = [&](const std::function<bool()>& done) {
      return bed_.run_until(
          [&] {
            if (client.ready() && !std::exchange(is_started, true)) {
              bed_.start(0, {.keys = 8, .commands = 256, .per_second = 4'000});
            }
            return done();
          },
          kStepLimit);
    };
    if (!run_until([&] { return sweep_.has_crashed() || has_failed() || roots() >= kRoots; })) {
      return "the scenario does not reach its last root\n" + bed_.describe_counters();
    }
    if (has_failed()) return "";
    sweep_.stop();
    if (sweep_.has_crashed()) bed_.restart_replica(kVictim);
    const auto is_finished = [&] {
      return is_started && client.done() && bed_.holds_state(kVictim) &&
             bed_.learner(kVictim).learner().delivered_below() ==
                 bed_.learner(Testbed::kLastReplica).learner().delivered_below();
    };
    if (!run_until(is_finished)) return "the replica does not recover " + store_reports();
    if (client.answered() != client.submitted()) return "a write has failed";
    if (bed_.state_hash(kVictim) != bed_.state_hash(Testbed::kLastReplica)) {
      return "the replicas differ";
    }
    if (bed_.counter(kVictim, "loader", "bytes_from_peers") != 0) {
      return "the replica needed its peer " + store_reports();
    }
    return bed_.failure() + store_reports();
  }

  CrashSweep& sweep_;
  Testbed bed_;
};

class CrashSweepTest : public testing::Test {
 protected:
  /// A fork would copy a huge page for each byte that the child changes.
  CrashSweepTest() { prctl(PR_SET_THP_DISABLE, 1, 0, 0, 0); }
  ~CrashSweepTest() override { planted_defect = Defect::kNone; }

  void expect_covered(std::initializer_list<const char*> kinds) {
    EXPECT_EQ(sweep_.failure(), "");
    std::map<std::string, std::uint64_t> points = sweep_.points();
    for (const char* kind : kinds) EXPECT_NE(points[kind], 0U) << kind;
    for (const auto& [kind, count] : points) {
      std::printf("%6llu points: %s\n", static_cast<unsigned long long>(count), kind.c_str());
    }
  }
  template <typename Scenario>
  void expect_found(Defect defect) {
    planted_defect = defect;
    Scenario(sweep_).run();
    std::printf("%s\n", sweep_.failure().c_str());
    EXPECT_TRUE(sweep_.failure().starts_with("after a crash"));
  }

  CrashSweep sweep_;
};

TEST_F(CrashSweepTest, CutsImagesTrimsAndFetchesSurviveACrashAtEveryPoint) {
  ClusterScenario(sweep_).run();
  expect_covered({"cut", "image", "root", "head", "trim", "fetch, receiver", "fetch, giver"});
}

TEST_F(CrashSweepTest, ImportSurvivesACrashAtEveryPoint) {
  ImportScenario(sweep_).run();
  expect_covered({"cut", "image", "root", "head"});
}

TEST_F(CrashSweepTest, FindsAHeadThatIsWrittenBeforeItsData) {
  expect_found<ClusterScenario>(Defect::kHeadBeforeData);
}

TEST_F(CrashSweepTest, FindsSpaceThatIsReusedEarly) {
  expect_found<ClusterScenario>(Defect::kSpaceReusedEarly);
}

TEST_F(CrashSweepTest, FindsAnImportThatOverwritesTheOldCheckpoint) {
  expect_found<ImportScenario>(Defect::kSpaceReusedEarly);
}

}  // namespace
}  // namespace annulus::sim
