#include <gtest/gtest.h>

#include <thread>

#include "services/btree/btree.h"
#include "services/btree/btree_command_stream.h"
#include "statemachine/storage_check.h"

namespace annulus::statemachine::btree {
namespace {

constexpr std::uint64_t kAmpleBytes = std::uint64_t{100} << 20;
constexpr std::uint64_t kWideKey = std::uint64_t{1} << 33;  // the first key of a wide class

std::string btree_storage_fault(std::uint64_t limit_bytes, const std::vector<std::string>& bodies,
                                const StorageCheckOptions& options) {
  const BtreeOptions limited{.limit_bytes = limit_bytes};
  return storage_fault([&] { return std::make_unique<BtreeService>(limited); }, bodies, options);
}

std::vector<std::string> stream_with_clears(std::uint64_t seed) {
  std::vector<std::string> bodies = Stream(seed).next(1'500);
  bodies[600] = bodies[601] = bodies[1'400] = body_of({.op = BtreeOp::kClear});
  return bodies;
}

using Image = std::vector<std::vector<std::byte>>;

Image image_of(BtreeService& service, std::uint32_t key_class) {
  Image image;
  for (const SegmentId id : service.segments().segments_of(key_class)) {
    const Bytes segment = service.segments().bytes(id);
    image.emplace_back(segment.begin(), segment.end());
  }
  return image;
}

Status load_image(BtreeService& service, std::uint32_t owner, std::uint32_t key_class,
                  const Image& image, Bytes extra = {}) {
  std::vector<SegmentId> ids;
  for (const auto& segment : image) ids.push_back(service.segments().install(segment).value());
  return service.class_storage()->load_class(owner, key_class, ids, extra);
}

void fill_class(BtreeService& service, std::uint64_t first_key, std::uint64_t keys) {
  ServiceHarness harness;
  for (std::uint64_t i = 0; i < keys; ++i) {
    harness.run(service, insert_body(first_key + i, std::string(1'000, 'v')));
  }
}

TEST(BtreeClassStorage, RebuildsEachClassAlone) {
  EXPECT_EQ(btree_storage_fault(kAmpleBytes, stream_with_clears(1), {.seed = 1}), "");
}

TEST(BtreeClassStorage, RebuildsEachClassAtTheMemoryLimit) {
  EXPECT_EQ(btree_storage_fault(60'000, stream_with_clears(2), {.seed = 2}), "");
}

TEST(BtreeClassStorage, RebuildsEachClassOfAPartition) {
  const KeyClasses held{20, class_of(kWideKey)};
  EXPECT_EQ(btree_storage_fault(kAmpleBytes, stream_with_clears(3), {.seed = 3, .held = held}), "");
}

TEST(BtreeClassStorage, AnnouncesSplitsCompactionsAndMerges) {
  std::mt19937_64 random(4);
  std::vector<std::string> bodies;
  for (std::uint64_t i = 0; i < 6'000; ++i) {
    const std::uint64_t key = kWideKey + (i < 400 ? i : random() % 400);
    const std::size_t size = i / 500 % 2 == 0 ? 1'000 - i / 10 : random() % 300;
    bodies.push_back(i < 5'000 ? insert_body(key, std::string(size, 'v'))
                               : body_of({.op = BtreeOp::kDelete, .key = key}));
  }
  EXPECT_EQ(btree_storage_fault(kAmpleBytes, bodies, {.loads = 6}), "");
  BtreeService service({.limit_bytes = kAmpleBytes});
  ServiceHarness(64).run_all(service, bodies);
  EXPECT_GT(service.changes().split, 0u);
  EXPECT_GT(service.changes().compacted, 0u);
  EXPECT_GT(service.changes().merged, 0u);
}

TEST(BtreeClassStorage, LoadsOnSeveralThreadsWhileCommandsRun) {
  constexpr std::uint32_t kThreads = 4;
  BtreeService original({.limit_bytes = kAmpleBytes});
  BtreeService loaded({.limit_bytes = kAmpleBytes});
  loaded.set_owners(kThreads);
  // The classes are neighbours, and each thread takes every fourth. Owner 0 only executes commands.
  const std::uint32_t first = class_of(kWideKey);
  const auto work = [&](std::uint32_t owner) {
    ServiceHarness harness;
    for (std::uint32_t c = first + owner; c < first + 32; c += kThreads) {
      const std::uint64_t key = class_first(c);
      if (owner != 0) {
        EXPECT_TRUE(load_image(loaded, owner, c, image_of(original, c)).ok());
      }
      if (owner == 1) {
        EXPECT_TRUE(loaded.class_storage()->apply_effect(owner, c, bytes("\1")));
      }
      for (std::uint64_t i = owner < 2 ? 0 : 100; i < 200; ++i) {
        harness.run_owned(loaded, owner, {insert_body(key + i, std::string(1'000, 'v'))});
      }
      const std::string count = body_of({.op = BtreeOp::kCount, .key = key, .last = class_last(c)});
      EXPECT_EQ(harness.run_owned(loaded, owner, {count})[0].bytes, integer(200));
    }
  };
  for (std::uint32_t c = first; c < first + 32; ++c) fill_class(original, class_first(c), 150);
  std::vector<std::thread> threads;
  for (std::uint32_t owner = 0; owner < kThreads; ++owner) threads.emplace_back(work, owner);
  for (std::thread& thread : threads) thread.join();
  for (std::uint32_t c = first; c < first + 32; ++c) {
    fill_class(original, class_first(c), 200);
    EXPECT_EQ(loaded.class_storage()->summarize(c, nullptr),
              original.class_storage()->summarize(c, nullptr));
  }
  EXPECT_EQ(loaded.room(), original.room());
  EXPECT_TRUE(hashes_agree(loaded));
}

TEST(BtreeClassStorage, MergesOnePartForEachClass) {
  constexpr std::uint32_t kReplyBytes = 4'096;
  BtreeService service({.limit_bytes = kAmpleBytes});
  ServiceHarness harness(kReplyBytes);
  harness.run_all(service, Stream(5).next(300));
  std::vector<std::byte> memory(std::size_t{kReplyBytes} * (kKeyClasses + 1));
  std::vector<Replies::Entry> entries(kKeyClasses + 1);
  for (const std::string& body : {range_body(0, kLastKey), range_body(2'000, kLastKey, 3),
                                  body_of({.op = BtreeOp::kCount, .last = kLastKey})}) {
    Replies replies(memory, entries, kReplyBytes);
    std::vector<PartAnswer> parts(kKeyClasses);
    for (std::uint32_t c = kKeyClasses; c-- > 0;) {
      service.execute_part(0, {nullptr, bytes(body)}, {c, c}, replies);
      parts[c] = {{c, c}, replies.entries().back().status, replies.bytes(replies.entries().back())};
    }
    service.merge({nullptr, bytes(body)}, parts, replies);
    EXPECT_EQ(text(replies.bytes(replies.entries().back())), harness.run(service, body).bytes);
  }
}

TEST(BtreeClassStorage, RefusesMalformedInputAndRecovers) {
  const std::uint32_t c = class_of(kWideKey);
  BtreeService original({.limit_bytes = kAmpleBytes});
  fill_class(original, kWideKey, 200);
  const Image good = image_of(original, c);
  ASSERT_GE(good.size(), 3u);
  BtreeService service({.limit_bytes = kAmpleBytes});
  const auto refused = [&](std::uint32_t key_class, const Image& image, Bytes extra = {}) {
    const bool failed = !load_image(service, 0, key_class, image, extra).ok();
    service.segments().clear();
    EXPECT_TRUE(load_image(service, 0, c, {}).ok());
    EXPECT_EQ(service.room(), kAmpleBytes);
    return failed;
  };
  for (std::size_t i = 0; i < good.size(); ++i) {
    Image image = good;
    image.push_back(good[i]);
    EXPECT_TRUE(refused(c, image)) << "twice " << i;
    image = good;
    image[i][offsetof(BtreeSegment, entry_count)] ^= std::byte{1};
    EXPECT_TRUE(refused(c, image)) << "damaged " << i;
    image.erase(image.begin() + static_cast<std::ptrdiff_t>(i));
    EXPECT_TRUE(refused(c, image)) << "missing " << i;
  }
  EXPECT_TRUE(refused(c + 1, good));
  EXPECT_TRUE(refused(kKeyClasses, {}));
  EXPECT_TRUE(refused(c, good, bytes("extra")));
  EXPECT_FALSE(refused(c, good));
  for (const char* effect : {"", "\2", "\1\1"}) {
    EXPECT_FALSE(service.class_storage()->apply_effect(0, c, bytes(effect)));
  }
  EXPECT_FALSE(service.class_storage()->apply_effect(0, kKeyClasses, bytes("\1")));
}

TEST(BtreeClassStorageDeathTest, AsksForMoreMemory) {
  const std::uint32_t c = class_of(kWideKey);
  BtreeService original({.limit_bytes = kAmpleBytes});
  fill_class(original, kWideKey, 10);
  BtreeService small({.limit_bytes = 1'000});
  const Status loaded = load_image(small, 0, c, image_of(original, c));
  ASSERT_FALSE(loaded.ok());
  EXPECT_NE(loaded.error().message.find("memory_mb: raise"), std::string::npos);
  const auto replay_into_full_store = [&small] {
    while (small.segments().create(0)) continue;
    ServiceHarness().run_owned(small, 0, {insert_body(kLastKey, "v")});
  };
  EXPECT_EXIT(replay_into_full_store(), testing::ExitedWithCode(1), "memory_mb: raise");
}

}  // namespace
}  // namespace annulus::statemachine::btree
