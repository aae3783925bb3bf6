// Checkpoints on disk: the newest whole one comes back whatever happened to the one after it.
#include "recovery/checkpoint_file.h"

#include <gtest/gtest.h>

#include <cstring>
#include <random>

#include "consensus/acceptor.h"
#include "consensus/log_pace.h"
#include "recovery/checkpointer.h"
#include "tests/support/memory_disk.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;
using consensus::NodeId;
using consensus::StatePart;
using statemachine::ImageSegment;
using support::MemoryDisk;
using support::Platter;
using Bytes = std::vector<std::byte>;

std::string complaints;

/// What a replica gets back before it executes.
class Restored final : public statemachine::StateSink {
 public:
  void begin() override { first.clear(), answers.clear(); }
  Status add(std::uint8_t service, std::span<const std::byte> segment) override {
    if (service != served) return Error{"no such service"};
    first.emplace_back(segment.begin(), segment.end());
    return {};
  }
  Status add_answers(std::uint8_t /*service*/, std::span<const std::byte> segment) override {
    answers.emplace_back(segment.begin(), segment.end());
    return {};
  }
  Status end() override { return {}; }
  void give_up() override { begin(); }

  std::vector<Bytes> first;
  std::vector<Bytes> answers;
  std::uint8_t served = 1;
};

/// A state as its parts have it: some segments are needed first, and the others are classes.
struct State {
  static constexpr std::size_t kFirst = 5;
  static constexpr std::size_t kClasses = 15;
  static constexpr std::size_t kAnswers = kFirst + kClasses;
  Instance instance{};
  std::vector<Bytes> segments = std::vector<Bytes>(kAnswers + 1);
};

class CheckpointFileTest : public testing::Test {
 protected:
  static constexpr CheckpointIdentity kIdentity{77, NodeId{3}};
  static constexpr std::uint32_t kSegmentMax = 20'000;

  /// Opens what is on the platter; the error, if that fails.
  std::string open(const CheckpointIdentity& identity = kIdentity) {
    file_.reset();
    complaints.clear();
    auto disk = std::make_unique<MemoryDisk>(platter_);
    disk_ = disk.get();
    auto opened = CheckpointFile::open(std::move(disk), identity,
                                       {.segment_bytes_max = kSegmentMax,
                                        .segments_max = 64,
                                        .verified = verified_,
                                        .tell = [](const std::string& text) { complaints += text; },
                                        .renewed_every = renewed_every_},
                                       restored_);
    if (!opened) return opened.error().message;
    file_ = std::move(opened).value();
    return "";
  }

  /// Some segments are others than in the last one.
  void change(std::size_t changed) {
    for (std::size_t i = 0; i < changed; ++i) {
      Bytes& segment = state_.segments[random_() % state_.segments.size()];
      segment.resize(64 + random_() % (kSegmentMax - 64));
      for (std::byte& each : segment) each = static_cast<std::byte>(random_());
      std::ranges::fill(reinterpret_cast<statemachine::SegmentHeader*>(segment.data())->pad, 0);
    }
    state_.instance = state_.instance + 1 + random_() % 100;
  }
  void begin() {
    file_->begin(kSecond);
    next_ = 0;
    taken_ = true;
  }
  /// Gives it the next part, if it has taken the last one.
  CheckpointProgress poll() {
    if (taken_ && next_ <= State::kClasses + 1) add(next_++);
    const CheckpointProgress progress = file_->poll(now_ += kMillisecond);
    taken_ = progress == CheckpointProgress::kTaken;
    return taken_ ? CheckpointProgress::kWriting : progress;
  }
  void add(std::size_t part) {
    const bool last = part == State::kClasses + 1;
    const std::size_t first = part == 0 ? 0 : State::kFirst + part - 1;
    const std::size_t end = part == 0 ? State::kFirst : first + 1;
    copy_.clear();
    for (std::size_t i = first; i < end; ++i) {
      const Bytes& segment = state_.segments[i];
      if (segment.empty()) continue;
      const std::size_t at = copy_.size();
      copy_.resize(at + sizeof(ImageSegment) +
                   statemachine::padded(static_cast<std::uint32_t>(segment.size())));
      auto& head = *reinterpret_cast<ImageSegment*>(copy_.data() + at);
      head.bytes = static_cast<std::uint32_t>(segment.size());
      head.service = 1;
      std::memcpy(copy_.data() + at + sizeof head, segment.data(), segment.size());
    }
    using Kind = StatePart::Kind;
    const Kind kind = part == 0 ? Kind::kFirst : last ? Kind::kAnswers : Kind::kClass;
    const bool is_class = kind == Kind::kClass;
    file_->add(copy_, {.kind = kind,
                       .last = last,
                       .service = static_cast<std::uint8_t>(is_class ? 1 : 0),
                       .key_class = static_cast<std::uint16_t>(is_class ? 100 + part : 0),
                       .position = state_.instance + part});
  }
  CheckpointProgress write() {
    begin();
    CheckpointProgress progress = CheckpointProgress::kWriting;
    for (int i = 0; i < 1'000 && progress == CheckpointProgress::kWriting; ++i) progress = poll();
    return progress;
  }
  static std::vector<Bytes> there(const State& state, std::size_t first, std::size_t end) {
    std::vector<Bytes> segments;
    for (std::size_t i = first; i < end; ++i) {
      if (!state.segments[i].empty()) segments.push_back(state.segments[i]);
    }
    return segments;
  }
  void expect_restored(const State& state) {
    using Reading = statemachine::StoredSegments::Reading;
    ASSERT_EQ(file_->held(), state.instance);
    ASSERT_EQ(restored_.first, there(state, 0, State::kFirst));
    ASSERT_EQ(restored_.answers, there(state, State::kAnswers, State::kAnswers + 1));
    auto rest = file_->rest();
    ASSERT_TRUE(rest);
    statemachine::StoredSegments& stored = **rest;
    ASSERT_EQ(stored.list().size(), State::kClasses);
    ASSERT_EQ(stored.answered(), state.instance + State::kClasses + 1);
    for (std::uint32_t i = 0; i < State::kClasses; ++i) {
      const Bytes& segment = state.segments[State::kFirst + i];
      ASSERT_EQ(stored.list()[i].key_class, 101 + i);
      ASSERT_EQ(stored.list()[i].position, state.instance + 1 + i);
      ASSERT_EQ(stored.list()[i].bytes, segment.size());
      if (segment.empty()) continue;
      std::span<const std::byte> bytes;
      ASSERT_TRUE(stored.begin(i));
      ASSERT_EQ(stored.front(bytes), Reading::kHere);
      ASSERT_TRUE(std::ranges::equal(bytes, segment));
      stored.pop();
    }
  }

  /// Where the newest checkpoint has a segment.
  std::span<std::byte> slot_of(std::size_t segment) {
    MemoryDisk disk(platter_);
    std::array<CheckpointHead, 2> heads{};
    for (const std::uint32_t copy : {0, 1}) EXPECT_TRUE(read_head(disk, copy, heads[copy]));
    std::vector<CheckpointSegment> list;
    EXPECT_TRUE(read_list(disk, heads[heads[0].revision < heads[1].revision], list));
    return std::span(platter_->bytes)
        .subspan(list.at(segment).block * kBlockBytes, list[segment].bytes);
  }

  std::shared_ptr<Platter> platter_ = std::make_shared<Platter>(1'024);
  MemoryDisk* disk_ = nullptr;
  std::unique_ptr<CheckpointFile> file_;
  Restored restored_;
  bool verified_ = true;
  std::uint64_t renewed_every_ = ~std::uint64_t{0};
  std::mt19937_64 random_{1};
  State state_;
  Bytes copy_;  // of the part that is being written
  std::size_t next_ = 0;
  bool taken_ = false;
  Nanos now_ = kSecond;
};

TEST_F(CheckpointFileTest, TheNewestComesBack) {
  ASSERT_EQ(open(), "");
  EXPECT_EQ(file_->held(), Instance{});
  for (int i = 0; i < 10; ++i) {
    change(10);
    ASSERT_EQ(write(), CheckpointProgress::kDone);
    EXPECT_EQ(file_->poll(now_), CheckpointProgress::kIdle);
    if (i % 3 != 0) continue;
    ASSERT_EQ(open(), "");
    expect_restored(state_);
    EXPECT_EQ(complaints, "");
  }
}

TEST_F(CheckpointFileTest, WhatHasNotChangedIsNotWrittenAgain) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const std::uint64_t written = file_->counters()[CheckpointFileCounter::kSegmentsWritten].get();
  EXPECT_EQ(written, State::kAnswers + 1);
  change(1);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_EQ(file_->counters()[CheckpointFileCounter::kSegmentsWritten].get(), written + 1);
  // A class that became empty shifts nobody else.
  state_.segments[State::kFirst + 3].clear();
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_EQ(file_->counters()[CheckpointFileCounter::kSegmentsWritten].get(), written + 1);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

/// At any point, with any part of what was being written on the platter.
TEST_F(CheckpointFileTest, ALossOfPowerCostsNoWholeCheckpoint) {
  ASSERT_EQ(open(), "");
  State last;
  std::uint32_t cut = 0;
  for (int i = 0; i < 300; ++i) {
    change(1 + random_() % 15);
    disk_->hold = true;
    begin();
    CheckpointProgress progress = CheckpointProgress::kWriting;
    for (std::uint64_t steps = random_() % 60; steps != 0; --steps) {
      progress = poll();
      if (progress != CheckpointProgress::kWriting) break;
      while (!disk_->writes().empty() && random_() % 3 != 0) {
        disk_->complete(random_() % disk_->writes().size());
      }
    }
    if (progress == CheckpointProgress::kDone) last = state_;
    disk_->lose_power(random_);
    ASSERT_EQ(open(), "");
    // Its head may have come to the disk before the power went.
    if (file_->held() == state_.instance) last = state_;
    cut += file_->held() != state_.instance ? 1 : 0;
    if (last.instance == Instance{}) continue;
    expect_restored(last);
    if (HasFatalFailure()) return;
  }
  EXPECT_GT(cut, 50u);
  EXPECT_LT(cut, 250u);
}

TEST_F(CheckpointFileTest, WhereNothingIsWholeAllIsWrittenAnew) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  platter_->bytes[kSegmentsAt * kBlockBytes] ^= std::byte{1};
  ASSERT_EQ(open(), "");
  EXPECT_NE(complaints.find("no checkpoint in it is whole"), std::string::npos) << complaints;
  EXPECT_TRUE(restored_.first.empty());
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, DamageIsToldAndTheOlderOneIsUsed) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const State older = state_;
  const Bytes before = platter_->bytes;
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  std::size_t at = kSegmentsAt * kBlockBytes;
  while (platter_->bytes[at] == before[at]) ++at;
  platter_->bytes[at] ^= std::byte{1};
  ASSERT_EQ(open(), "");
  expect_restored(older);
  EXPECT_NE(complaints.find("is damaged; an older one is looked for"), std::string::npos)
      << complaints;
  change(5);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

/// Unless all of it is verified first.
TEST_F(CheckpointFileTest, DamagedKeyClassIsFoundOnceItIsRead) {
  using Reading = statemachine::StoredSegments::Reading;
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  verified_ = false;
  ASSERT_EQ(open(), "");
  auto rest = file_->rest();
  ASSERT_TRUE(rest);
  for (std::byte& each : platter_->bytes) each ^= std::byte{1};
  std::span<const std::byte> bytes;
  ASSERT_TRUE((*rest)->begin(3));
  EXPECT_EQ((*rest)->front(bytes), Reading::kDamaged);
}

TEST_F(CheckpointFileTest, AFlippedBitIsToldFromAStaleSlot) {
  constexpr std::size_t kSegment = State::kFirst + 2;
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const Bytes older(slot_of(kSegment).begin(), slot_of(kSegment).end());
  state_.segments[kSegment].back() ^= std::byte{1};
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const std::span<std::byte> slot = slot_of(kSegment);
  const auto expect_told = [&](const char* how) {
    ASSERT_EQ(open(), "");
    EXPECT_NE(complaints.find(how), std::string::npos) << complaints;
  };
  for (const std::size_t at : {std::size_t{0}, std::size_t{60}, slot.size() - 1}) {  // 60: the seal
    slot[at] ^= std::byte{4};
    expect_told("bits of it have changed");
    slot[at] ^= std::byte{4};
  }
  std::ranges::copy(older, slot.begin());
  expect_told("its slot is stale");
  std::ranges::fill(slot, std::byte{0});
  expect_told("its slot is stale");
}

TEST_F(CheckpointFileTest, WhatIsShorterThanAHeaderComesBack) {
  ASSERT_EQ(open(), "");
  change(200);
  state_.segments[State::kAnswers].resize(8);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, SegmentsWithoutSealsAreRead) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  for (std::size_t i = 0; i < state_.segments.size(); ++i) {
    ASSERT_FALSE(std::ranges::equal(slot_of(i), state_.segments[i]));
    std::ranges::copy(state_.segments[i], slot_of(i).begin());
  }
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, WhatRotsIsNotListedAgainOnceTheDiskIsDistrusted) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  slot_of(State::kFirst).back() ^= std::byte{1};
  file_->distrust();
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  ASSERT_EQ(open(), "");
  EXPECT_EQ(complaints, "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, WhatRotsUnseenIsWrittenAnewInTime) {
  renewed_every_ = 8;
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  for (std::size_t i = 0; i < state_.segments.size(); ++i) slot_of(i).back() ^= std::byte{1};
  for (int i = 0; i < 8; ++i) ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_EQ(file_->counters()[CheckpointFileCounter::kSegmentsWritten].get(),
            2 * state_.segments.size());
  ASSERT_EQ(open(), "");
  EXPECT_EQ(complaints, "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, BothHeadsTornIsToldAsNoCheckpoint) {
  ASSERT_EQ(open(), "");
  change(200);
  for (int i = 0; i < 2; ++i) ASSERT_EQ(write(), CheckpointProgress::kDone);
  for (const std::uint64_t head : kHeadAt) platter_->bytes[head * kBlockBytes] ^= std::byte{1};
  ASSERT_EQ(open(), "");
  EXPECT_NE(complaints.find("no checkpoint in it is whole"), std::string::npos) << complaints;
}

TEST_F(CheckpointFileTest, AFullOrBrokenDiskCostsTheNewOneOnly) {
  ASSERT_EQ(open(), "");
  change(200);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  const State last = state_;
  for (const int error : {ENOSPC, EIO}) {
    change(100);
    disk_->hold = true;
    begin();
    while (disk_->writes().empty()) ASSERT_EQ(poll(), CheckpointProgress::kWriting);
    disk_->complete(0, -error);
    while (!disk_->writes().empty()) disk_->complete(0);
    EXPECT_EQ(poll(), CheckpointProgress::kFailed);
    disk_->hold = false;
  }
  EXPECT_NE(complaints.find("No space left on device"), std::string::npos) << complaints;
  EXPECT_EQ(complaints.find("Input/output error"), std::string::npos)
      << "told once, until one succeeds";
  ASSERT_EQ(open(), "");
  expect_restored(last);
}

/// An older one may well fit, but whoever changed the configuration is to hear of it.
TEST_F(CheckpointFileTest, AWholeOneThatFitsNoServiceIsRefused) {
  ASSERT_EQ(open(), "");
  for (int i = 0; i < 2; ++i) {
    change(100);
    ASSERT_EQ(write(), CheckpointProgress::kDone);
  }
  restored_.served = 2;
  const std::string refusal = open();
  EXPECT_NE(refusal.find("no such service"), std::string::npos) << refusal;
  EXPECT_NE(refusal.find("Start it with the services"), std::string::npos) << refusal;
  restored_.served = 1;
  ASSERT_EQ(open(), "");
  expect_restored(state_);
}

TEST_F(CheckpointFileTest, AnothersStateIsRefused) {
  ASSERT_EQ(open(), "");
  change(5);
  ASSERT_EQ(write(), CheckpointProgress::kDone);
  EXPECT_NE(open({77, NodeId{4}}).find("a 'directory' of its own"), std::string::npos);
  EXPECT_NE(open({78, NodeId{3}}).find("another cluster"), std::string::npos);
}

/// A replica all of whose 64 MiB have changed whenever it writes them.
class BusyReplica {
 public:
  BusyReplica(const consensus::Configuration& configuration, Nanos stands_still)
      : disk_(new MemoryDisk(std::make_shared<Platter>(3 * kStateBytes / kBlockBytes))),
        file_(CheckpointFile::open(std::unique_ptr<Disk>(disk_), {}, {}, restored_).value()),
        checkpointer_(configuration, exchange_, *file_),
        stands_still_(stands_still) {
    disk_->hold = true;
  }
  Checkpointer& checkpointer() { return checkpointer_; }
  Instance held() const { return file_->held(); }
  std::uint64_t count(CheckpointerCounter which) { return checkpointer_.counters()[which].get(); }

  /// Begins all the writes that it likes; then the disk does them. Returns their bytes.
  std::uint64_t round(Instance position, Nanos now) {
    for (std::uint32_t turn = 0; turn < kParts; ++turn) {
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
  static constexpr std::uint32_t kParts = 256;
  static constexpr std::uint64_t kStateBytes = 64u << 20;

  void copy(Instance position) {
    Bytes segment(kStateBytes / kParts);
    std::memcpy(segment.data(), &position, sizeof position);
    exchange_.image() = {};
    statemachine::append_segment(exchange_, 1, segment);
    exchange_.part() = {.kind = part_ == 0 ? StatePart::Kind::kFirst : StatePart::Kind::kClass,
                        .last = part_ == kParts - 1,
                        .key_class = static_cast<std::uint16_t>(part_),
                        .position = position,
                        .state_bytes = kStateBytes};
    part_ = (part_ + 1) % kParts;
    exchange_.stood_still() = stands_still_;
    exchange_.pass(Phase::kCopied);
  }

  Restored restored_;
  MemoryDisk* disk_;
  std::unique_ptr<CheckpointFile> file_;
  consensus::PartExchange exchange_{1u << 20};
  Checkpointer checkpointer_;
  const Nanos stands_still_;  // for each copy
  consensus::Effects effects_;
  std::uint32_t part_ = 0;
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

  const consensus::Configuration members_;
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
