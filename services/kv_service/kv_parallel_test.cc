// The key-value service as the engine uses it: owners that run ahead of each other, commands that
// are divided among them, and commands that are taken back.
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <deque>
#include <numeric>
#include <set>

#include "services/kv/kv_command_stream.h"
#include "services/kv_service/kv_service.h"
#include "services/native/operation_table.h"
#include "statemachine/owned_harness.h"

namespace annulus::statemachine::kv {
namespace {

constexpr KvOptions kRoomy{.limit_bytes = 100'000'000};

std::vector<ContentHash> class_hashes(const Service& service) {
  std::vector<ContentHash> hashes(service.key_classes());
  service.hashes(hashes);
  return hashes;
}

Route route_of(const KvService& service, const std::string& body) {
  const Command command{nullptr, bytes(body)};
  Route route;
  service.route({&command, 1}, {&route, 1});
  return route;
}

/// Executes commands with random ranges of classes. An owner waits only for the other owners of a
/// command that cannot be divided.
class Owners {
 public:
  Owners(KvService& service, std::uint64_t seed) : service_(service), random_(seed) {
    replies_.set_versions(consensus::kNewestLevel, 1);
  }

  std::vector<Answer> run(const std::vector<std::string>& bodies) {
    choose_ranges();
    std::vector<Job> jobs(bodies.size());
    std::vector<std::deque<Job*>> queues(ranges_.size());
    for (std::size_t i = 0; i < bodies.size(); ++i) {
      jobs[i].command = {nullptr, bytes(bodies[i])};
      jobs[i].owners = owners_of(bodies[i]);
      for (const std::uint32_t owner : jobs[i].owners) queues[owner].push_back(&jobs[i]);
    }
    while (!std::ranges::all_of(queues, [](const auto& queue) { return queue.empty(); })) {
      const auto owner = static_cast<std::uint32_t>(random_() % queues.size());
      while (!queues[owner].empty() && step(owner, queues)) {
      }
    }
    std::vector<Answer> answers;
    for (const Job& job : jobs) answers.push_back(job.parts.empty() ? job.answer : merge(job));
    return answers;
  }

 private:
  struct Job {
    Command command;
    std::set<std::uint32_t> owners;
    std::map<std::uint32_t, Answer> parts;
    Answer answer;
  };

  void choose_ranges() {
    std::set<std::uint32_t> ends = {kKeyClasses};
    for (std::uint64_t i = 1 + random_() % 7; i > 0; --i) ends.insert(1 + random_() % kKeyClasses);
    ranges_.clear();
    for (const std::uint32_t end : ends) {
      ranges_.push_back({ranges_.empty() ? 0 : ranges_.back().last + 1, end - 1});
    }
    service_.set_owners(static_cast<std::uint32_t>(ranges_.size()));
  }

  std::set<std::uint32_t> owners_of(const std::string& body) const {
    const Route route = route_of(service_, body);
    std::vector<std::uint32_t> classes;
    if (route.first_class == route.last_class ||
        !service_.list_classes({nullptr, bytes(body)}, classes)) {
      classes.resize(route.last_class - route.first_class + 1);
      std::iota(classes.begin(), classes.end(), route.first_class);
    }
    std::set<std::uint32_t> owners;
    for (const std::uint32_t key_class : classes) {
      std::uint32_t owner = 0;
      while (!ranges_[owner].has(key_class)) ++owner;
      owners.insert(owner);
    }
    return owners;
  }

  /// Returns false if the owner has to wait for others.
  bool step(std::uint32_t owner, std::vector<std::deque<Job*>>& queues) {
    Job& job = *queues[owner].front();
    if (job.owners.size() > 1 && service_.divides(job.command)) {
      service_.execute_part(owner, job.command, ranges_[owner], replies_);
      job.parts[owner] = take_answer();
      queues[owner].pop_front();
      return true;
    }
    for (const std::uint32_t other : job.owners) {
      if (queues[other].front() != &job) return false;
    }
    service_.execute_owned(owner, {&job.command, 1}, replies_);
    job.answer = take_answer();
    for (const std::uint32_t other : job.owners) queues[other].pop_front();
    return true;
  }

  Answer merge(const Job& job) {
    std::vector<PartAnswer> parts;
    for (const auto& [owner, part] : job.parts) {
      parts.push_back({ranges_[owner], part.status, bytes(part.bytes)});
    }
    service_.merge(job.command, parts, replies_);
    return take_answer();
  }

  Answer take_answer() {
    Answer answer{entries_[0].status, text(replies_.bytes(entries_[0]))};
    replies_.clear();
    return answer;
  }

  KvService& service_;
  std::mt19937_64 random_;
  std::vector<KeyClasses> ranges_;
  std::vector<std::byte> memory_ = std::vector<std::byte>(64 * 1024);
  std::array<Replies::Entry, 1> entries_{};
  Replies replies_{memory_, entries_, 64 * 1024};
};

/// A service that executes one command after another, to compare with.
class KvParallel : public testing::TestWithParam<std::uint32_t> {
 protected:
  /// Draws the next commands, and executes them on `serial_`.
  std::vector<std::string> draw(std::size_t count) {
    std::vector<std::string> bodies;
    wanted_.clear();
    while (bodies.size() < count) {
      bodies.push_back(stream_.next());
      wanted_.push_back(harness_.run(serial_, bodies.back()));
      stream_.on_answer(bodies.back(), wanted_.back());
    }
    return bodies;
  }

  KvService serial_{kRoomy};
  KvService service_{kRoomy};
  ServiceHarness harness_;
  CommandStream stream_{GetParam(), KvOp::kWatchKeys};
  std::vector<Answer> wanted_;
};

TEST_P(KvParallel, OwnersThatRunAheadGiveTheResultsOfOneWorker) {
  if (GetParam() % 3 == 0) {
    ASSERT_TRUE(serial_.hold({40, 200}) && service_.hold({40, 200}));
  }
  Owners owners(service_, GetParam());
  for (int round = 0; round < 40; ++round) {
    const std::vector<Answer> answers = owners.run(draw(200));
    ASSERT_TRUE(answers == wanted_) << "round " << round;
    ASSERT_TRUE(class_hashes(service_) == class_hashes(serial_)) << "round " << round;
    ASSERT_EQ(service_.room(), serial_.room());
    ASSERT_TRUE(hashes_agree(service_));
    if (round % 8 == 7) {
      ASSERT_TRUE(service_.on_segments_installed().ok());
    }
  }
}

TEST_P(KvParallel, CommandsThatWereTakenBackLeaveNoTrace) {
  OwnedHarness owners(service_, 3, OwnedHarness::Mode::kInterleaved, GetParam());
  CommandStream others(GetParam() + 100, KvOp::kWatchKeys);
  for (int round = 0; round < 80; ++round) {
    std::vector<std::string> undone(150);
    for (std::string& body : undone) body = others.next();
    ASSERT_EQ(owners.inverse_fault(undone), "") << "round " << round;
    const std::vector<Answer> answers = harness_.run_all(service_, draw(80));
    ASSERT_TRUE(answers == wanted_) << "round " << round;
  }
  EXPECT_GT(owners.inverted(), 5'000u);
}
INSTANTIATE_TEST_SUITE_P(Seeds, KvParallel, testing::Range(1u, 7u));

TEST(KvInverse, IsNotRefusedAboveTheLimit) {
  KvService service(kRoomy);
  ServiceHarness().run(service, put_body("k", std::string(1'000, 'v')));
  service.set_limit(100);
  ASSERT_EQ(ServiceHarness().run(service, put_body("new", "v")).status, CommandStatus::kNoSpace);
  const std::string remove = key_body(KvOp::kRemove, "k");
  std::vector<std::byte> inverse;
  ASSERT_TRUE(service.make_inverse(0, {nullptr, bytes(remove)}, inverse));
  ASSERT_EQ(ServiceHarness().run(service, remove), kDone);
  service.apply_inverse(0, inverse);
  EXPECT_EQ(ServiceHarness().run(service, key_body(KvOp::kRead, "k")).bytes.size(), 1'000u);
}

TEST(KvInverse, RestoresAnEntryThatHasExpiredButWasNotSweptOut) {
  KvService service(kRoomy);
  ASSERT_TRUE(service.hold({}));
  ServiceHarness harness;
  // A tick sweeps only a part of a class with this many entries.
  std::vector<std::string> writes;
  for (int i = 0; i < 1'000; ++i) {
    const std::string key = "{tag}" + std::to_string(i);
    harness.run(service, body_of({.op = KvOp::kPutTimed, .key = bytes(key), .last = 10}));
    writes.push_back(put_body(key, "new"));
  }
  harness.run(service, body_of({.op = KvOp::kTime, .first = 20}));
  const std::string count = body_of({.op = KvOp::kCountExpiring});
  const Answer before = harness.run(service, count);
  ASSERT_GT(decode_integer(bytes(before.bytes)), 500);
  OwnedHarness owners(service, 2, OwnedHarness::Mode::kInterleaved, 1);
  EXPECT_EQ(owners.inverse_fault(writes), "");
  EXPECT_EQ(harness.run(service, count), before);
}

TEST(KvInverse, IsDeclinedForClocksWatchesAndFlushes) {
  KvService service(kRoomy);
  for (const std::string& body :
       {body_of({.op = KvOp::kTime}), body_of({.op = KvOp::kSetOffset}),
        items_body(KvOp::kWatchKeys, {"k"}), body_of({.op = KvOp::kClear})}) {
    std::vector<std::byte> inverse;
    EXPECT_FALSE(service.make_inverse(0, {nullptr, bytes(body)}, inverse));
    EXPECT_TRUE(inverse.empty());
  }
}

// The digests are those of the releases that had one clock for all classes.
TEST(KvEarlierReleases, TheirLogsGiveTheSameAnswersAndHashes) {
  for (const std::uint16_t level : {std::uint16_t{1}, std::uint16_t{2}}) {
    KvService roomy(kRoomy);
    EXPECT_EQ(digest_of_stream(roomy, 1, level), 5556929416631377356u) << "level " << level;
    KvService full(KvOptions{.limit_bytes = 60'000});
    EXPECT_EQ(digest_of_stream(full, 2, level), 7517055696777368352u) << "level " << level;
  }
}

TEST(KvEarlierReleases, ATickForNoClassesAdvancesAllClocksAndRemovesNothing) {
  KvService service(kRoomy);
  ServiceHarness harness;
  harness.run(service, body_of({.op = KvOp::kPutTimed, .key = bytes("k"), .last = 10}));
  const std::string tick = body_of({.op = KvOp::kTime, .first = 20});
  const Command command{nullptr, bytes(tick)};
  std::array<std::byte, kReplyBytesLeast> memory{};
  std::array<Replies::Entry, 1> entries{};
  Replies replies(memory, entries, kReplyBytesLeast);
  service.execute_again({&command, 1}, {1, 0}, replies);
  EXPECT_EQ(harness.run(service, key_body(KvOp::kRead, "k")), kAbsent);
  EXPECT_EQ(harness.run(service, body_of({.op = KvOp::kCount})).bytes, integer(1));
  const std::uint32_t key_class = class_of(KvTable::hash_of(bytes("k")));
  service.tidy({key_class, key_class}, true);
  ASSERT_TRUE(service.on_segments_installed().ok());
  EXPECT_EQ(service.room(), kRoomy.limit_bytes);
  EXPECT_EQ(harness.run(service, body_of({.op = KvOp::kTime})).bytes, integer(20));
}

TEST(KvPlainCommand, AgreesWithTheFullDecoder) {
  const KvService service(kRoomy);
  CommandStream stream(1, KvOp::kWatchKeys);
  std::mt19937_64 random(1);
  int plain_count = 0;
  for (int i = 0; i < 100'000; ++i) {
    std::string body = stream.next();
    if (i % 2 == 0) body[random() % sizeof(KvHead)] ^= static_cast<char>(1 << random() % 8);
    if (i % 16 == 1) body.resize(random() % 40);
    const native::PlainCommand plain(bytes(body));
    if (!plain.valid()) continue;
    ++plain_count;
    KvCommand fast;
    KvCommand full;
    plain.decode(fast);
    ASSERT_EQ(decode(bytes(body), full), CommandStatus::kOk);
    const auto fields = [](const KvCommand& c) {
      return std::tuple(c.op, c.flags, c.uses_headroom, text(c.key), text(c.value),
                        text(c.expected), c.first, c.last);
    };
    ASSERT_TRUE(fields(fast) == fields(full));
    ASSERT_EQ(route_of(service, body).growth, growth_of(full));
  }
  EXPECT_GT(plain_count, 15'000);
}

}  // namespace
}  // namespace annulus::statemachine::kv
