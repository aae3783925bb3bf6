#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <random>
#include <string>
#include <vector>

#include "services/kv/kv_bodies.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/owned_harness.h"

namespace annulus::statemachine::kv {
namespace {

using Mode = OwnedHarness::Mode;

/// Any command, on few enough keys that they meet.
class RandomCommands {
 public:
  explicit RandomCommands(std::uint64_t seed) : random_(seed) {}

  std::string body() {
    const std::string key = this->key();
    const std::string value = this->value();
    const std::string other = random_() % 2 == 0 ? "1" : value;
    const auto op = static_cast<KvOp>(1 + random_() % 32);
    // Rarely what empties the state, or concerns all of it.
    if (op == KvOp::kCount || op == KvOp::kClear || op == KvOp::kScan) {
      return random_() % 30 == 0 ? body_of({.op = op}) : put_body(key, value);
    }
    if (op >= KvOp::kTime && op <= KvOp::kExpiry) return timed_body(op, key, value);
    if (has_items(op)) return body_of_many(op);
    if (op == KvOp::kAddDecimal) {
      return body_of({.op = op, .key = bytes(key), .value = bytes("0.5")});
    }
    const bool compares = op == KvOp::kCompareAndSet || op >= KvOp::kCompareAndRemove;
    const bool writes = op == KvOp::kPut || op == KvOp::kCompareAndSet || op == KvOp::kAppend ||
                        op == KvOp::kWriteRange;
    constexpr std::uint8_t kFlags[] = {0, 0, kNotExists, kExists, kReturnOld};
    return body_of({.op = op,
                    .flags = op == KvOp::kPut ? kFlags[random_() % 5] : std::uint8_t{0},
                    .key = bytes(key),
                    .value = writes ? bytes(value) : Bytes{},
                    .expected = compares ? bytes(other) : Bytes{},
                    .first = static_cast<std::int64_t>(random_() % 3'000)});
  }

 private:
  /// What has to do with time. The clock rarely goes on: that concerns all of the state.
  std::string timed_body(KvOp op, const std::string& key, const std::string& value) {
    if (op == KvOp::kTime) {
      if (random_() % 10 != 0) op = KvOp::kPutTimed;
      now_ += op == KvOp::kTime ? 100 : 0;
    }
    const std::string& written = op == KvOp::kPutTimed ? value : "";
    KvRequest request{.op = op, .value = bytes(written), .first = now_};
    if (op != KvOp::kTime) request.key = bytes(key);
    if (argument_count(op) == 2) request.last = static_cast<std::int64_t>(random_() % 500);
    if (op == KvOp::kPutTimed && random_() % 4 == 0) request.flags = kKeepExpiry;
    return body_of(request);
  }
  std::string key() { return std::to_string(random_() % 900); }
  std::string value() {
    const std::uint64_t kind = random_() % 100;
    if (kind < 20) return std::to_string(random_() % 100);
    return std::string(random_() % (kind < 98 ? 1'200 : 4 * kPieceBytes), 'v');
  }
  std::string body_of_many(KvOp op) {
    std::vector<std::string> items;
    const bool two = op == KvOp::kMove || op == KvOp::kCopy;
    const std::uint64_t count = two ? 2 : 1 + random_() % 3;
    for (std::uint64_t i = 0; i < count; ++i) {
      items.push_back(key());
      if (has_pairs(op)) items.push_back(op == KvOp::kPutMany ? value() : "");
    }
    return items_body(op, items);
  }

  std::mt19937_64 random_;
  std::int64_t now_ = 1'000;
};

/// The service for a harness whose workers take whatever lies in their classes, be it all: real
/// ones execute alone what touches the whole state, as if that might take up all room. Leaves out
/// of its routes what `Forgets` says, to show that the checks can fail.
enum class Forgets : std::uint8_t { kNothing, kGrowth, kLastClass };
class OwnedKv final : public OwnedService {
 public:
  OwnedKv(const KvOptions& options, Forgets forgets = Forgets::kNothing)
      : kv_(options), forgets_(forgets) {}
  const char* name() const override { return "owned-kv"; }
  void footprint(std::span<const std::byte> body, Footprint& footprint) const override {
    kv_.footprint(body, footprint);
  }
  void execute(std::span<const Command> commands, Replies& replies) override {
    kv_.execute(commands, replies);
  }
  SegmentStore& segments() override { return kv_.segments(); }
  Status on_segments_installed() override { return kv_.on_segments_installed(); }
  std::uint32_t key_classes() const override { return kv_.key_classes(); }
  void hashes(std::span<ContentHash> per_class) const override { kv_.hashes(per_class); }
  void recompute_hashes(std::span<ContentHash> per_class) const override {
    kv_.recompute_hashes(per_class);
  }
  void route(std::span<const Command> commands, std::span<Route> routes) const override {
    kv_.route(commands, routes);
    for (Route& route : routes) {
      const bool whole = route.first_class == 0 && route.last_class == kKeyClasses - 1;
      if (whole && forgets_ == Forgets::kNothing) route.growth = 1u << 30;
      if (forgets_ == Forgets::kGrowth) route.growth = 0;
      if (forgets_ == Forgets::kLastClass) route.last_class = route.first_class;
    }
  }
  void set_owners(std::uint32_t owners) override { kv_.set_owners(owners); }
  void execute_owned(std::uint32_t owner, std::span<const Command> commands,
                     Replies& replies) override {
    kv_.execute_owned(owner, commands, replies);
  }
  std::uint64_t room() const override { return kv_.room(); }

 private:
  KvService kv_;
  Forgets forgets_;
};

std::vector<ContentHash> hashes_of(const Service& service) {
  std::vector<ContentHash> hashes(service.key_classes());
  service.hashes(hashes);
  return hashes;
}

struct Seen {
  std::int64_t refused = 0;   // for want of room
  std::int64_t together = 0;  // executed by owners
};

/// Has the same commands, some of them in transactions, executed in order by one worker, and split
/// over `owners`. What differs first: nothing ("") if all is well.
std::string fault_of(OwnedService& split, std::uint32_t owners, Mode mode,
                     std::uint64_t limit_bytes, Seen& seen) {
  KvService one(KvOptions{.limit_bytes = limit_bytes});
  ServiceHarness harness;
  OwnedHarness workers(split, owners, mode, owners);
  RandomCommands commands(owners);
  for (int round = 0; round < 40; ++round) {
    std::vector<std::string> bodies;
    std::vector<std::uint32_t> sizes;
    while (bodies.size() < 60) {
      sizes.push_back(sizes.size() % 8 == 0 ? 3 : 1);
      for (std::uint32_t i = 0; i < sizes.back(); ++i) bodies.push_back(commands.body());
    }
    const std::vector<Answer> wanted = harness.run_all(one, bodies);
    if (workers.run_all(bodies, sizes) != wanted) return "answers";
    if (split.room() != one.room()) return "room";
    if (split.segments().count() != one.segments().count()) return "segments";
    if (hashes_of(split) != hashes_of(one)) return "hashes";
    seen.refused += std::count(wanted.begin(), wanted.end(), Answer{CommandStatus::kNoSpace, ""});
    seen.together += static_cast<std::int64_t>(bodies.size());
  }
  seen.together -= static_cast<std::int64_t>(workers.alone());
  return hashes_agree(split) && all_sound(split) ? "" : "segments' content";
}

constexpr std::uint64_t kAmple = 100'000'000;
constexpr std::uint64_t kScarce = 120'000;

class KvOwners : public testing::TestWithParam<std::uint32_t> {};

// The limit is reached again and again: removals and shorter values make room.
TEST_P(KvOwners, StateAndAnswersAreThoseOfOneWorker) {
  for (const std::uint64_t limit : {kScarce, kAmple}) {
    OwnedKv service(KvOptions{.limit_bytes = limit});
    Seen seen;
    EXPECT_EQ(fault_of(service, GetParam(), Mode::kInterleaved, limit, seen), "") << limit;
    EXPECT_GT(seen.together, 500);
    EXPECT_EQ(seen.refused > 0, limit == kScarce) << seen.refused;
  }
}
INSTANTIATE_TEST_SUITE_P(OneToEight, KvOwners, testing::Range(1u, 9u));

TEST(KvOwnersOnThreads, StateAndAnswersAreThoseOfOneWorker) {
  OwnedKv service(KvOptions{.limit_bytes = kAmple});
  Seen seen;
  EXPECT_EQ(fault_of(service, 4, Mode::kThreads, kAmple, seen), "");
}

// Segments are created, split, merged and given back by all of them.
TEST(KvOwnersOnThreads, GrowAndShrinkTheirClasses) {
  KvService service(KvOptions{.limit_bytes = std::uint64_t{1} << 30});
  OwnedHarness workers(service, 4, Mode::kThreads, 5);
  const auto all = [&](auto&& body) {
    std::vector<std::string> bodies;
    for (int key = 0; key < 16'000; ++key) {
      bodies.push_back(body(std::to_string(key % 8'000)));
      if (bodies.size() < 1'000) continue;
      for (const Answer& answer : workers.run_all(bodies)) {
        ASSERT_NE(answer.status, CommandStatus::kNoSpace);
      }
      bodies.clear();
    }
  };
  all([](const std::string& key) { return put_body(key, std::string(13'000, key[0])); });
  EXPECT_GT(service.segments().count(), kKeyClasses * 3 / 2);
  EXPECT_TRUE(hashes_agree(service));
  all([](const std::string& key) { return key_body(KvOp::kRemove, key); });
  EXPECT_EQ(service.segments().count(), kKeyClasses);
  EXPECT_EQ(service.room(), std::uint64_t{1} << 30);
}

/// Workers share out all classes, of which a replica of some partitions holds only the first half.
TEST(KvParts, HaveAnAnswerForWhatIsHeldAlone) {
  KvService service(KvOptions{.limit_bytes = kAmple});
  ASSERT_TRUE(service.hold({0, kKeyClasses / 2 - 1}));
  service.set_owners(2);
  ServiceHarness harness;
  std::vector<std::string> keys;
  for (int i = 0; i < 40; ++i) {
    keys.push_back(std::to_string(i));
    if (i % 3 != 0) harness.run(service, put_body(keys.back(), keys.back()));
  }
  const std::string body = items_body(KvOp::kReadMany, keys);
  const Command command{nullptr, bytes(body)};
  constexpr KeyClasses kOwned[] = {{0, kKeyClasses / 4}, {kKeyClasses / 4 + 1, kKeyClasses - 1}};
  std::vector<std::byte> memory(3 * padded(kReplyBytesMax));
  std::array<Replies::Entry, 3> entries;
  Replies replies(memory, entries, kReplyBytesMax);
  std::vector<PartAnswer> parts;
  for (std::uint32_t owner = 0; owner < 2; ++owner) {
    service.execute_part(owner, command, kOwned[owner], replies);
    parts.push_back({kOwned[owner], entries[owner].status, replies.bytes(entries[owner])});
  }
  service.merge(command, parts, replies);
  const Answer whole = harness.run(service, body);
  EXPECT_EQ(entries[2].status, whole.status);
  EXPECT_EQ(text(replies.bytes(entries[2])), whole.bytes);
}

TEST(KvLimit, TheFirstOfTwoInsertsTakesTheLastRoom) {
  const std::string a = put_body("a", std::string(100, 'v'));
  const std::string b = put_body("b", std::string(100, 'v'));
  const std::vector<Answer> wanted = {kDone, {CommandStatus::kNoSpace, ""}};
  for (const auto& bodies : {std::vector{a, b}, std::vector{b, a}}) {
    KvService service(KvOptions{.limit_bytes = 200});
    OwnedHarness workers(service, 2, Mode::kInterleaved, 3);
    EXPECT_EQ(workers.run_all(bodies), wanted);
  }
}

TEST(KvRoutes, BoundGrowthAndNameTheClassesOfTheFootprint) {
  KvService service(KvOptions{.limit_bytes = kAmple});
  ServiceHarness harness;
  RandomCommands commands(3);
  std::vector<std::string> bodies = {"", "no command"};
  bodies.push_back(items_body(KvOp::kRemoveMany, std::vector<std::string>(100, "many")));
  for (int i = 0; i < 5'000; ++i) bodies.push_back(commands.body());
  for (const std::string& body : bodies) {
    const Command command{nullptr, bytes(body)};
    Route route{~0u, ~0u, ~0u};
    service.route({&command, 1}, {&route, 1});
    Footprint footprint;
    service.footprint(bytes(body), footprint);
    std::uint32_t first = footprint.accesses().empty() ? 0 : kKeyClasses;
    std::uint32_t last = 0;
    for (const Access& access : footprint.accesses()) {
      first = std::min(first, class_of(access.first));
      last = std::max(last, class_of(access.last));
    }
    ASSERT_EQ(route.first_class, first);
    ASSERT_EQ(route.last_class, last);
    const std::uint64_t before = service.room();
    harness.run(service, body);
    ASSERT_LE(before, service.room() + route.growth);
  }
}

TEST(OwnersCheck, FindsWhatARouteLeavesOut) {
  for (const Forgets forgets : {Forgets::kGrowth, Forgets::kLastClass}) {
    OwnedKv service(KvOptions{.limit_bytes = kScarce}, forgets);
    Seen seen;
    EXPECT_NE(fault_of(service, 4, Mode::kInterleaved, kScarce, seen), "");
  }
}

}  // namespace
}  // namespace annulus::statemachine::kv
