#include <gtest/gtest.h>

#include <thread>

#include "services/kv/kv_command_stream.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/storage_check.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint64_t kAmpleBytes = 64 << 20;

std::string tick(std::int64_t now, std::uint8_t flags = 0) {
  return body_of({.op = KvOp::kTime, .flags = flags, .first = now});
}

std::uint32_t class_of_body(const KvService& service, const std::string& body) {
  const Command command{nullptr, bytes(body)};
  Route route;
  service.route({&command, 1}, {&route, 1});
  return route.first_class;
}

std::string key_in(const KvService& service, std::uint32_t key_class, const std::string& prefix) {
  for (int i = 0;; ++i) {
    std::string key = prefix + std::to_string(i);
    if (class_of_body(service, key_body(KvOp::kRead, key)) == key_class) return key;
  }
}

std::string fault_of(std::uint64_t limit_bytes, const std::vector<std::string>& bodies,
                     const StorageCheckOptions& options) {
  const KvOptions limited{.limit_bytes = limit_bytes};
  return storage_fault([&] { return std::make_unique<KvService>(limited); }, bodies, options);
}

std::string fault_of_stream(std::uint64_t limit_bytes, const StorageCheckOptions& options) {
  KvService service({.limit_bytes = limit_bytes});
  if (options.held) service.hold(*options.held);
  CommandStream stream(options.seed, KvOp::kWatchKeys);
  ServiceHarness harness;
  std::vector<std::string> bodies;
  for (int i = 0; i < 3'000; ++i) {
    bodies.push_back(i == 1'700 ? body_of({.op = KvOp::kClear}) : stream.next());
    stream.on_answer(bodies.back(), harness.run(service, bodies.back()));
  }
  return fault_of(limit_bytes, bodies, options);
}

Status copy_class(KvService& from, KvService& to, std::uint32_t owner, std::uint32_t key_class) {
  std::vector<std::byte> extra;
  from.class_storage()->summarize(key_class, &extra);
  std::vector<SegmentId> ids;
  for (const SegmentId id : from.segments().segments_of(key_class)) {
    ids.push_back(to.segments().install(from.segments().bytes(id)).value());
    if (Status accepted = to.on_segment_installed(ids.back()); !accepted) return accepted;
  }
  return to.class_storage()->load_class(owner, key_class, ids, extra);
}

TEST(KvClassStorage, RebuildsEachClassAlone) {
  EXPECT_EQ(fault_of_stream(kAmpleBytes, {.seed = 1}), "");
}

TEST(KvClassStorage, RebuildsEachClassAtTheMemoryLimit) {
  EXPECT_EQ(fault_of_stream(8'000, {.seed = 2}), "");
}

TEST(KvClassStorage, RebuildsEachClassOfAPartition) {
  EXPECT_EQ(fault_of_stream(kAmpleBytes, {.seed = 3, .held = KeyClasses{0, 99}}), "");
  EXPECT_EQ(fault_of_stream(8'000, {.seed = 4, .held = KeyClasses{100, 255}}), "");
}

TEST(KvClassStorage, KeepsTheSharedCountThatARefusedRenameRaises) {
  KvService service({.limit_bytes = 200});
  const std::string from = key_in(service, 7, "a");
  std::vector<std::string> bodies = {tick(1'000, kWatch), put_body(from, "v")};
  ServiceHarness harness;
  harness.run_all(service, bodies);
  for (const std::uint32_t key_class : {7, 8}) {
    bodies.push_back(
        items_body(KvOp::kMove, {from, key_in(service, key_class, std::string(240, 'b'))}));
    ASSERT_EQ(harness.run(service, bodies.back()).status, CommandStatus::kNoSpace);
    // With some seeds the image of the class is newer than the refusal.
    for (std::uint64_t seed = 1; seed <= 6; ++seed) {
      EXPECT_EQ(fault_of(200, bodies, {.seed = seed, .loads = 1}), "");
    }
  }
}

TEST(KvClassStorage, LoadsOnSeveralThreadsWhileCommandsRun) {
  constexpr std::uint32_t kThreads = 4;
  KvService original({.limit_bytes = kAmpleBytes});
  KvService loaded({.limit_bytes = kAmpleBytes});
  loaded.set_owners(kThreads);
  ServiceHarness harness;
  harness.run(original, tick(1'000, kWatch));
  std::vector<std::vector<std::string>> later(kKeyClasses);
  for (int i = 0; i < 2'000; ++i) {
    const std::string key = std::to_string(i);
    harness.run(original, put_body(key, std::string(i % 50 == 0 ? 2 * kPieceBytes : 100, 'v')));
    if (i % 20 == 0) harness.run(original, items_body(KvOp::kWatchKeys, {key}));
    const std::string append =
        body_of({.op = KvOp::kAppend, .key = bytes(key), .value = bytes(key)});
    later[class_of_body(original, append)].push_back(append);
  }
  const auto work = [&](std::uint32_t owner) {
    ServiceHarness own;
    for (std::uint32_t c = owner; c < kKeyClasses; c += kThreads) {
      EXPECT_TRUE(copy_class(original, loaded, owner, c).ok());
      for (const std::string& body : later[c]) own.run_owned(loaded, owner, {body});
      EXPECT_TRUE(loaded.class_storage()->apply_effect(owner, c, bytes("\1" + integer(2'000))));
    }
  };
  std::vector<std::thread> threads;
  for (std::uint32_t owner = 0; owner < kThreads; ++owner) threads.emplace_back(work, owner);
  for (std::thread& thread : threads) thread.join();
  for (const auto& bodies : later) harness.run_all(original, bodies);
  harness.run(original, tick(2'000));
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    std::vector<std::byte> extra;
    std::vector<std::byte> expected;
    EXPECT_EQ(loaded.class_storage()->summarize(c, &extra),
              original.class_storage()->summarize(c, &expected));
    EXPECT_EQ(extra, expected);
  }
  EXPECT_EQ(loaded.room(), original.room());
  EXPECT_TRUE(hashes_agree(loaded));
}

TEST(KvClassStorage, RefusesMalformedEffectsAndExtraBytes) {
  KvService service({.limit_bytes = kAmpleBytes});
  ClassStorage& storage = *service.class_storage();
  const std::string key = key_in(service, 7, "a");
  const std::string sized_key = integer(std::ssize(key)).substr(0, 2) + key;
  const std::string foreign = key_in(service, 8, "a");
  const std::vector<std::string> effects = {"",
                                            "\x7f",
                                            "\1" + integer(-1),
                                            "\2" + integer(1) + "x",
                                            "\3" + integer(kTimeMax + 1),
                                            "\4x",
                                            "\5x",
                                            "\5\xff\1x",
                                            "\5" + sized_key + std::string(kValueBytesMax + 1, 'v'),
                                            "\6" + integer(0) + sized_key,
                                            "\6" + integer(-1) + sized_key,
                                            "\7",
                                            "\7" + foreign,
                                            "\10" + foreign,
                                            "\11x",
                                            "\11" + integer(0) + foreign};
  for (const std::string& effect : effects) {
    EXPECT_FALSE(storage.apply_effect(0, 7, bytes(effect))) << effect.substr(0, 20);
  }
  std::vector<std::byte> extra;
  EXPECT_EQ(storage.summarize(7, &extra), ClassSummary{});
  EXPECT_TRUE(extra.empty());
  EXPECT_TRUE(storage.apply_effect(0, 7, bytes("\2" + integer(1'000))));
  storage.summarize(7, &extra);
  const std::string good = text(extra);
  for (const std::string& bad :
       {good.substr(0, 39), good.substr(0, 40), good + "x", integer(-1) + good.substr(8)}) {
    EXPECT_FALSE(storage.load_class(0, 7, {}, bytes(bad)).ok());
    EXPECT_TRUE(storage.load_class(0, 7, {}, {}).ok());
  }
  EXPECT_TRUE(storage.load_class(0, 7, {}, extra).ok());
}

TEST(KvClassStorage, OneLoadedClassTellsTheTime) {
  KvService original({.limit_bytes = kAmpleBytes});
  KvService loaded({.limit_bytes = kAmpleBytes});
  ServiceHarness harness;
  harness.run(original, tick(5'000));
  harness.run(original, body_of({.op = KvOp::kSetOffset, .first = 30}));
  const std::string ask = key_body(KvOp::kReadClock, key_in(original, 7, "a"));
  ASSERT_TRUE(copy_class(original, loaded, 0, 7).ok());
  const auto status = decode_as<KvStatus>(bytes(harness.run(loaded, ask).bytes));
  EXPECT_EQ(status.time.get(), 5'000u);
  EXPECT_EQ(status.offset.get(), 30u);
}

TEST(KvClassStorage, AProvisionalClockIsHashedStoredAndReplayed) {
  KvService original({.limit_bytes = kAmpleBytes});
  KvService loaded({.limit_bytes = kAmpleBytes});
  ServiceHarness harness;
  const std::string ask = key_body(KvOp::kReadClock, key_in(original, 7, "a"));
  const auto is_provisional = [&](KvService& service) {
    return decode_as<KvClockReading>(bytes(harness.run(service, ask).bytes)).is_provisional == 1;
  };
  const std::string mark = body_of({.op = KvOp::kSetOffset, .flags = kProvisional});
  harness.run(original, tick(5'000));
  const auto clock_hash = [&original] {
    std::vector<ContentHash> hashes(kKeyClasses);
    original.hashes(hashes);
    return hashes[kClockClass];
  };
  const ContentHash before = clock_hash();
  harness.run(original, mark);
  EXPECT_NE(clock_hash(), before);
  harness.run(original, tick(6'000));
  ASSERT_TRUE(copy_class(original, loaded, 0, 7).ok());
  EXPECT_TRUE(is_provisional(loaded));
  EXPECT_TRUE(loaded.class_storage()->apply_effect(0, 7, bytes("\3")));
  EXPECT_FALSE(is_provisional(loaded));
  EXPECT_TRUE(loaded.class_storage()->apply_effect(0, 7, bytes("\22" + integer(-30))));
  EXPECT_TRUE(is_provisional(loaded));
  harness.set_feature_level(4);
  EXPECT_EQ(harness.run(original, mark).status, CommandStatus::kMalformed);
}

}  // namespace
}  // namespace annulus::statemachine::kv
