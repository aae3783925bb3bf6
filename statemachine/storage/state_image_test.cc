// A replica's state in one copy: all that decides replies is in it, and nothing damaged gets in.
#include "statemachine/storage/state_image.h"

#include <gtest/gtest.h>
#include <sys/mman.h>

#include <algorithm>

#include <string>

#include "statemachine/btree/btree_codec.h"
#include "statemachine/kv/kv_codec.h"
#include "statemachine/service_harness.h"
#include "statemachine/services/btree/btree.h"
#include "statemachine/services/kv/kv.h"
#include "statemachine/state_hash.h"

namespace annulus::statemachine {
namespace {

using consensus::Instance;
using consensus::NodeId;
using Outcome = StateInstaller::Outcome;

constexpr std::uint64_t kImageBytes = 64u << 20;
constexpr ClassId kAnswerClass = class_id(1, 7);

std::string put(const std::string& key, const std::string& value) {
  kv::KvRequest request;
  request.op = kv::KvOp::kPut;
  request.key = std::as_bytes(std::span{key});
  request.value = std::as_bytes(std::span{value});
  std::string body(kv::body_bytes(request), '\0');
  kv::encode(request, std::as_writable_bytes(std::span{body}));
  return body;
}
std::string get(const std::string& key) {
  kv::KvRequest request;
  request.op = kv::KvOp::kRead;
  request.key = std::as_bytes(std::span{key});
  std::string body(kv::body_bytes(request), '\0');
  kv::encode(request, std::as_writable_bytes(std::span{body}));
  return body;
}

/// What an engine owns, without the engine.
struct State {
  explicit State(std::uint32_t session_segments = 64)
      : kv({.service = 1, .limit_bytes = 32u << 20}),
        btree({.service = 2, .limit_bytes = 8u << 20}),
        services{nullptr, &kv, &btree},
        engine({.sessions_max = 256, .segment_bytes = 1u << 18, .segments_max = session_segments},
               services),
        parts{engine, services} {}

  std::uint64_t open(std::uint64_t sequence) {
    std::uint64_t id = 0;
    EXPECT_EQ(engine.sessions.open({NodeId{7}, 1, sequence}, {.reply_bytes = 64, .window = 16},
                                   Instance{sequence}, id),
              CommandStatus::kOk);
    return id;
  }
  Admission admit(std::uint64_t session, std::uint64_t sequence) {
    return engine.sessions.admit(CommandHeader{.session = session, .sequence = sequence},
                                 Instance{9});
  }
  void cache(std::uint64_t session, std::uint64_t sequence, const std::string& reply) {
    const auto bytes = static_cast<std::uint32_t>(reply.size());
    engine.answers.keep(kAnswerClass, {.session = session, .sequence = sequence, .bytes = bytes},
                        reinterpret_cast<const std::byte*>(reply.data()));
  }
  void execute(std::uint64_t session, std::uint64_t sequence, const std::string& reply) {
    ASSERT_EQ(admit(session, sequence), Admission::kExecute);
    cache(session, sequence, reply);
  }
  void fill(int keys, const std::string& value = "value") {
    std::vector<std::string> bodies;
    for (int i = 0; i < keys; ++i) bodies.push_back(put("key" + std::to_string(i), value));
    for (const std::string& body : bodies) harness.run(kv, body);
  }
  std::uint64_t hash(bool recomputed = true) {
    std::uint64_t folded = engine.hash(recomputed);
    const auto fold = [&](const auto& source) {
      std::vector<ContentHash> classes(source.key_classes());
      recomputed ? source.recompute_hashes(classes) : source.hashes(classes);
      folded = fold_hashes(folded, classes);
    };
    fold(kv);
    fold(btree);
    return folded;
  }

  kv::KvService kv;
  btree::BtreeService btree;
  std::vector<Service*> services;
  EngineState engine;
  StateParts parts;
  ServiceHarness harness{4'096};
};

class StateImageTest : public testing::Test {
 protected:
  /// Returns the turns that it took.
  int copy(State& from, std::uint64_t instance = 9, std::uint64_t step = 64 * 1'024) {
    exchange_.image() = {.instance = Instance{instance}};
    StateCopier copier(from.parts, exchange_);
    int turns = 0;
    for (; copier.pass() != StateCopier::Pass::kDone; ++turns) copier.step(step);
    return turns;
  }
  Outcome install(State& to) {
    StateInstaller installer(to.parts, exchange_);
    for (int turns = 0; turns < 10'000; ++turns) {
      const Outcome outcome = installer.step(64 * 1'024);
      if (outcome != Outcome::kWorking) return outcome;
    }
    return Outcome::kWorking;
  }
  void fill() {
    session_ = source_.open(1);
    source_.execute(session_, 1, "first");
    source_.execute(session_, 3, "third");
    source_.fill(2'000);
  }

  consensus::StateExchange exchange_{kImageBytes};
  State source_;
  std::uint64_t session_ = 0;
};

TEST_F(StateImageTest, InstalledStateHashesAndAnswersAsItsSource) {
  fill();
  EXPECT_GT(copy(source_), 3);  // in several turns
  State target;
  target.fill(10);  // of its own, to be replaced
  target.open(5);
  ASSERT_EQ(install(target), Outcome::kInstalled);
  EXPECT_EQ(target.hash(), source_.hash());
  EXPECT_EQ(target.hash(false), source_.hash());
  EXPECT_EQ(target.harness.run(target.kv, get("key1999")).bytes, "value");
  source_.fill(50);
  target.fill(50);
  EXPECT_EQ(target.hash(false), source_.hash());
}

TEST_F(StateImageTest, AllMemoryOfACopyIsGivenBackThoughTheStateShrankMeanwhile) {
  source_.fill(20'000, std::string(1'000, 'v'));
  exchange_.image() = {.instance = Instance{9}};
  StateCopier copier(source_.parts, exchange_);
  while (copier.pass() == StateCopier::Pass::kTouch) copier.step(64 * 1'024);
  source_.kv.segments().clear();
  ASSERT_TRUE(source_.kv.on_segments_installed().ok());
  while (copier.pass() != StateCopier::Pass::kDone) copier.step(64 * 1'024);
  const auto resident = [&] {
    std::vector<unsigned char> pages(kImageBytes / 4'096);
    EXPECT_EQ(mincore(exchange_.memory().data(), kImageBytes, pages.data()), 0);
    return std::count_if(pages.begin(), pages.end(), [](unsigned char in) { return in & 1; });
  };
  EXPECT_GT(resident(), 5'000);
  while (!exchange_.give_back()) {
  }
  EXPECT_EQ(resident(), 0);
}

TEST_F(StateImageTest, T9SessionsComeWithTheirWindowsFloorsAndRepliesKept) {
  fill();
  copy(source_);
  State target;
  ASSERT_EQ(install(target), Outcome::kInstalled);
  EXPECT_EQ(target.engine.sessions.opened_by({NodeId{7}, 1, 1}), session_);
  EXPECT_EQ(target.admit(session_, 3), Admission::kRepeat);
  const CachedAnswer* const again = target.engine.answers.find(kAnswerClass, session_, 3);
  ASSERT_NE(again, nullptr);
  EXPECT_EQ(std::string(reinterpret_cast<const char*>(again->reply().data()), again->bytes),
            "third");
  EXPECT_EQ(target.admit(session_, 2), Admission::kStale) << "the floor was raised to 3";
  // Ids of sessions opened later are the same on both.
  EXPECT_EQ(target.open(2), source_.open(2));
}

TEST_F(StateImageTest, EmptyStateCanBeCopiedToo) {
  copy(source_, 0);
  State target;
  target.fill(10);
  ASSERT_EQ(install(target), Outcome::kInstalled);
  EXPECT_EQ(target.hash(), source_.hash());
}

TEST_F(StateImageTest, OneWrongBitAnywhereIsRefusedAndChangesNothing) {
  fill();
  copy(source_);
  State target;
  target.fill(10);
  const std::uint64_t before = target.hash();
  const std::uint64_t bytes = exchange_.image().bytes;
  for (std::uint64_t i = 0; i < 200; ++i) {
    std::byte& hit = exchange_.memory().data()[(i * i * 7'919 + i) % bytes];
    hit ^= std::byte{4};
    const Outcome outcome = install(target);
    hit ^= std::byte{4};
    ASSERT_EQ(outcome, Outcome::kRefused) << "byte " << i;
    ASSERT_EQ(target.hash(), before);
  }
}

TEST_F(StateImageTest, PartOfACopyAndACopyOfAnotherInstanceAreRefused) {
  fill();
  copy(source_);
  State target;
  const consensus::StateImage whole = exchange_.image();
  const auto refused = [&](const consensus::StateImage& claimed) {
    exchange_.image() = claimed;
    const Outcome outcome = install(target);
    exchange_.image() = whole;
    return outcome == Outcome::kRefused;
  };
  consensus::StateImage claimed = whole;
  claimed.bytes = whole.bytes / 2;
  EXPECT_TRUE(refused(claimed));
  claimed = whole;
  claimed.bytes -= 8;
  EXPECT_TRUE(refused(claimed));
  claimed = whole;
  claimed.instance = claimed.instance + 1;
  EXPECT_TRUE(refused(claimed));
  claimed = whole;
  claimed.hash ^= 1;
  EXPECT_TRUE(refused(claimed));
  claimed = whole;
  claimed.segments -= 1;
  EXPECT_TRUE(refused(claimed));
  EXPECT_FALSE(refused(whole));
}

TEST_F(StateImageTest, SegmentsOfAServiceThatIsNotHereOrFindNoRoomAreRefused) {
  fill();
  copy(source_);
  State target;
  target.services[1] = nullptr;
  EXPECT_EQ(install(target), Outcome::kRefused);
  State small(1);  // room for the root, and no session
  EXPECT_EQ(install(small), Outcome::kRefused);
}

/// The hash is right, and what it stands for is not: as of a peer with a bug.
TEST_F(StateImageTest, UnsoundSegmentLeavesEverythingEmpty) {
  source_.fill(10);
  for (std::uint32_t i = 0; i < source_.kv.segments().id_end(); ++i) {
    const SegmentId id{i};
    if (source_.kv.segments().live(id)) source_.kv.segments().at(id)[200] ^= std::byte{0xff};
  }
  copy(source_);
  State target;
  target.fill(10);
  target.open(1);
  StateInstaller installer(target.parts, exchange_);
  Outcome outcome = Outcome::kWorking;
  while (outcome == Outcome::kWorking) outcome = installer.step(1u << 20);
  EXPECT_EQ(outcome, Outcome::kRefused);
  EXPECT_TRUE(installer.emptied());
  EXPECT_EQ(target.engine.sessions.count(), 0u);
  EXPECT_EQ(target.kv.segments().count(), State{}.kv.segments().count());
  EXPECT_EQ(target.hash(), State{}.hash());
}

}  // namespace
}  // namespace annulus::statemachine
