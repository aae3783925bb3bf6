// When a replica writes its state, and how fast: over the real file, on a disk in memory.
#include "recovery/store/checkpointer.h"

#include <gtest/gtest.h>

#include <cstring>

#include "consensus/acceptor.h"
#include "consensus/log_pace.h"
#include "recovery/store/checkpoint_file.h"
#include "tests/support/memory_disk.h"
#include "tests/support/restored_state.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;
using consensus::NodeId;
using support::MemoryDisk;
using support::Platter;
using support::Restored;

/// A replica all of whose 64 MiB have changed whenever it writes them.
class BusyReplica {
 public:
  BusyReplica(const consensus::Configuration& configuration, Nanos stands_still,
              std::shared_ptr<Platter> platter = make_platter())
      : disk_(new MemoryDisk(std::move(platter))),
        file_(CheckpointFile::open(std::unique_ptr<Disk>(disk_), {}, {}, restored_).value()),
        checkpointer_(configuration, exchange_, *file_),
        stands_still_(stands_still) {
    disk_->hold = true;
  }
  static std::shared_ptr<Platter> make_platter() {
    return std::make_shared<Platter>(3 * kStateBytes / kBlockBytes);
  }
  Checkpointer& checkpointer() { return checkpointer_; }
  Instance held() const { return file_->held(); }
  std::uint64_t count(CheckpointerCounter which) { return checkpointer_.counters()[which].get(); }

  /// Begins all the writes that it likes; then the disk does them. Returns their bytes.
  std::uint64_t round(Instance position, Nanos now) {
    for (std::uint32_t turn = 0; turn < kSegments; ++turn) {
      checkpointer_.tick(position, now, effects_);
      effects_.clear();
      if (checkpointer_.wants_copy()) checkpointer_.begun(now);
      if (exchange_.phase() == Phase::kWanted) copy(position);
    }
    std::uint64_t bytes = 0;
    for (; !disk_->writes().empty(); disk_->complete(0)) bytes += disk_->writes()[0].data.size();
    return bytes;
  }

 private:
  using Phase = consensus::PartExchange::Phase;
  static constexpr std::uint32_t kSegments = 256;
  static constexpr std::uint64_t kStateBytes = 64u << 20;

  void copy(Instance position) {
    std::vector<std::byte> segment(kStateBytes / kSegments);
    exchange_.image() = {.instance = position};
    for (std::uint32_t i = 0; i < kSegments; ++i) {
      const std::array<std::uint64_t, 2> name{raw(position), i};
      std::memcpy(segment.data(), name.data(), sizeof name);
      statemachine::append_segment(exchange_, 1, segment);
    }
    exchange_.stood_still() = stands_still_;
    exchange_.pass(Phase::kCopied);
  }

  Restored restored_;
  MemoryDisk* disk_;
  std::unique_ptr<CheckpointFile> file_;
  consensus::PartExchange exchange_{kStateBytes + (1U << 20)};
  Checkpointer checkpointer_;
  const Nanos stands_still_;  // for each copy
  consensus::Effects effects_;
};

class FetchedStateTest : public testing::Test {
 protected:
  /// Until a further copy is on the disk; returns the bytes that were written.
  std::uint64_t write(Instance position) {
    std::uint64_t bytes = 0;
    const std::uint64_t done = replica_.count(CheckpointerCounter::kDone);
    for (int i = 0; i < 1'000 && replica_.count(CheckpointerCounter::kDone) == done; ++i) {
      bytes += replica_.round(position, now_ += 10 * kMillisecond);
    }
    return bytes;
  }

  const consensus::Configuration members_{};
  BusyReplica replica_{members_, 0};
  Checkpointer& checkpointer_ = replica_.checkpointer();
  Nanos now_ = kSecond;
};

TEST_F(FetchedStateTest, IsWrittenThoughNobodyAsksAndAllOfIt) {
  EXPECT_EQ(write(Instance{7}), 0u);
  for (int i = 0; i < 2; ++i) {  // then in the place of a damaged copy of the same instance
    checkpointer_.on_fetching();
    EXPECT_EQ(write(Instance{}), 0u) << "it is not here yet";
    EXPECT_TRUE(checkpointer_.owed());
    EXPECT_GE(write(Instance{7}), 64u << 20);
    EXPECT_EQ(replica_.held(), Instance{7});
    EXPECT_FALSE(checkpointer_.owed());
  }
  EXPECT_EQ(write(Instance{9}), 0u);
}

TEST_F(FetchedStateTest, IsNotOnDiskByACopyThatWasBegunBefore) {
  checkpointer_.on_fetching();
  ASSERT_GT(replica_.round(Instance{7}, now_), 0u);
  checkpointer_.on_fetching();
  write(Instance{7});
  EXPECT_TRUE(checkpointer_.owed());
  write(Instance{9});
  EXPECT_FALSE(checkpointer_.owed());
}

TEST(DamagedCheckpoint, IsReplacedOnceTheReplicaHasGotFurtherThoughNobodyAsks) {
  const consensus::Configuration members{};
  const std::shared_ptr<Platter> platter = BusyReplica::make_platter();
  const auto run = [](BusyReplica& replica, Instance position) {
    for (Nanos now = kSecond; now < 2 * kSecond; now += 10 * kMillisecond) {
      replica.round(position, now);
    }
    return replica.count(CheckpointerCounter::kDone);
  };
  BusyReplica first(members, 0, platter);
  first.checkpointer().on_fetching();
  ASSERT_EQ(run(first, Instance{7}), 1U);
  platter->bytes[kSegmentsAt * kBlockBytes] ^= std::byte{1};
  BusyReplica second(members, 0, platter);
  EXPECT_EQ(run(second, Instance{}), 0U);
  EXPECT_EQ(run(second, Instance{7}), 1U);
  EXPECT_EQ(run(second, Instance{9}), 1U);
}

/// Two of them, and a log of twice their state that gets so many instances of 1 KiB with each round
/// of their disk. Returns the most that they had under way.
std::uint64_t expect_no_back_pressure(std::uint64_t per_round, Nanos stands_still = 0) {
  constexpr std::uint64_t kLog = 128u << 10;  // instances
  consensus::Configuration members;
  members.acceptors.push_back({NodeId{1}, {}});
  members.learners = {{NodeId{2}, {0, 0}}, {NodeId{3}, {0, 1}}};
  dataplane::BufferPool pool(16, 65'536);
  consensus::Acceptor acceptor(members, 0, {.durable = true}, pool);
  acceptor.restore({.chosen_below = Instance{100 * kLog}, .accepted = {}});
  std::array<BusyReplica, 2> replicas{BusyReplica(members, stands_still),
                                      BusyReplica(members, stands_still)};
  consensus::LogPace pace;
  consensus::Effects effects;
  std::uint64_t most = 0;
  for (std::uint64_t round = 1; round <= 400 && !testing::Test::HasFailure(); ++round) {
    const Nanos now = static_cast<Nanos>(round) * 50 * kMillisecond;
    const Instance position{round * per_round};
    const std::uint64_t used = position - acceptor.trimmed_below();
    const auto full = static_cast<std::uint32_t>(100 * used / kLog);
    pace.update({.space = (kLog - used) << 10, .full = full}, acceptor.trimmed_below(), now);
    pace.spend(static_cast<std::uint32_t>(per_round << 10));
    EXPECT_TRUE(pace.allows() && !pace.in_vain()) << full << " % in round " << round;
    acceptor.ask_to_hold(full, now, effects);
    for (consensus::Outgoing& out : effects.frames()) {
      const auto& hold = *reinterpret_cast<const consensus::Hold*>(out.message());
      replicas[out.to.port].checkpointer().on_hold(hold, now);
    }
    effects.clear();
    most = std::max(most, replicas[0].round(position, now) + replicas[1].round(position, now));
    for (const std::uint32_t i : {0, 1}) acceptor.on_held(i, 1, replicas[i].held() + 1, now);
  }
  EXPECT_GT(acceptor.trimmed_below(), consensus::kFirstInstance);
  return most;
}

TEST(CheckpointsUnderLoad, TakeAsMuchOfTheDiskAsKeepsCommandsFromWaiting) {
  EXPECT_GT(expect_no_back_pressure(1'400), 3u << 20);
}

TEST(CheckpointsUnderLoad, GoOnAfterAWorkerStoodStillForLong) {
  EXPECT_GT(expect_no_back_pressure(600, 60 * kSecond), 0u);
}

TEST(CheckpointsUnderLoad, TakeLittleOfItWhereThereIsTime) {
  EXPECT_LE(expect_no_back_pressure(200), 3u << 20);
}

}  // namespace
}  // namespace annulus::recovery
