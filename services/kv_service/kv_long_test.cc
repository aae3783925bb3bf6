#include <gtest/gtest.h>

#include <algorithm>
#include <random>
#include <string>
#include <vector>

#include "services/kv/kv_bodies.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/service_harness.h"

namespace annulus::statemachine::kv {
namespace {

constexpr KvOptions kOptions{.limit_bytes = std::uint64_t{1} << 30};

std::string random_text(std::mt19937_64& random, std::size_t size) {
  std::string text(size, '\0');
  for (char& c : text) c = static_cast<char>(random());
  return text;
}

class KvLongTest : public testing::Test {
 protected:
  Answer run(const std::string& body) { return harness_.run(service_, body); }
  std::string get(const std::string& key) { return run(key_body(KvOp::kRead, key)).bytes; }

  /// Puts copies of all segments into `to`, the last one first, so that their ids differ.
  static void copy(KvService& from, KvService& to) {
    to.segments().clear();
    for (std::uint32_t i = from.segments().id_end(); i-- > 0;) {
      const SegmentId id{i};
      if (!from.segments().live(id)) continue;
      ASSERT_TRUE(to.segments().verify(from.segments().bytes(id)).ok());
      ASSERT_TRUE(to.segments().install(from.segments().bytes(id)).has_value());
    }
  }

  std::mt19937_64 random_{1};
  KvService service_{kOptions};
  ServiceHarness harness_{kReplyBytesMax};
};

TEST_F(KvLongTest, AnyLengthFollowsAnyOther) {
  constexpr std::size_t kPiece = kPieceBytes;
  const std::size_t lengths[] = {
      0,          1,          kPiece - 1,     kPiece,          kPiece + 1,
      2 * kPiece, 3 * kPiece, 3 * kPiece + 7, 10 * kPiece - 1, kValueBytesMaxAtLevel1};
  const std::string key(kKeyBytesMax, 'k');
  std::string before;
  for (const std::size_t from : lengths) {
    for (const std::size_t to : lengths) {
      for (const std::size_t length : {from, to}) {
        const std::string value = random_text(random_, length);
        const Answer old = run(put_body(key, value, kReturnOld));
        ASSERT_EQ(old.status, CommandStatus::kOk);
        ASSERT_EQ(text(decode_old(bytes(old.bytes)).value_or(Bytes{})), before);
        before = value;
      }
      ASSERT_EQ(get(key), before);
    }
  }
  EXPECT_TRUE(hashes_agree(service_));
  EXPECT_TRUE(all_sound(service_));
  EXPECT_EQ(run(key_body(KvOp::kReadAndRemove, key)).bytes, before);
  EXPECT_EQ(service_.segments().count(), 1u) << "a piece is left";
  EXPECT_EQ(service_.room(), kOptions.limit_bytes);
}

// From 31 pieces on, the shape of an entry is the same for all their numbers.
TEST_F(KvLongTest, NumberOfManyPiecesIsKeptBehindTheEntry) {
  harness_ = ServiceHarness(kLongReplyBytesMax);
  constexpr std::size_t kPiece = kPieceBytes;
  const std::string all = random_text(random_, kValueBytesMax);
  KvService other(kOptions);
  for (const std::size_t length : {31 * kPiece - 1, 31 * kPiece + 5, 33 * kPiece + 5,
                                   31 * kPiece + 5, all.size(), std::size_t{5}, 32 * kPiece}) {
    const std::string value = all.substr(all.size() - length);
    ASSERT_EQ(run(put_body("k", value)), kDone);
    ASSERT_TRUE(get("k") == value) << length;
    ASSERT_EQ(run(body_of({.op = KvOp::kExpire, .key = bytes("k"), .first = 1, .last = 1'000})),
              kDone);
    copy(service_, other);
    ASSERT_TRUE(other.on_segments_installed().ok()) << length;
    ASSERT_TRUE(harness_.run(other, key_body(KvOp::kRead, "k")).bytes == value) << length;
    ASSERT_TRUE(hashes_agree(other));
    ASSERT_EQ(other.room(), service_.room());
  }
  run(key_body(KvOp::kRemove, "k"));
  EXPECT_EQ(service_.room(), kOptions.limit_bytes);
}

TEST_F(KvLongTest, ManyPiecesOfTheSameShapeReplaceEachOther) {
  harness_ = ServiceHarness(kLongReplyBytesMax);
  std::string value = random_text(random_, 40 * kPieceBytes + 5);
  run(put_body("k", value));
  const std::string more = random_text(random_, kPieceBytes);
  run(body_of({.op = KvOp::kAppend, .key = bytes("k"), .value = bytes(more)}));
  EXPECT_TRUE(get("k") == value + more);
  EXPECT_TRUE(hashes_agree(service_));
  EXPECT_TRUE(all_sound(service_));
}

TEST_F(KvLongTest, PartsAreReadWrittenAndCompared) {
  const std::string key = "k";
  std::string value = random_text(random_, 4 * kPieceBytes + 100);
  run(put_body(key, value));
  for (int i = 0; i < 300; ++i) {
    // Mostly near the ends of pieces.
    const std::size_t at = std::min<std::size_t>(
        random_() % 6 * kPieceBytes + random_() % 5 * (random_() % 1'000), 5 * kPieceBytes);
    const std::string some = random_text(random_, 1 + random_() % 3 * (random_() % 60'000));
    const KvRequest write{.op = KvOp::kWriteRange,
                          .key = bytes(key),
                          .value = bytes(some),
                          .first = static_cast<std::int64_t>(at)};
    if (value.size() < at + some.size()) value.resize(at + some.size());
    value.replace(at, some.size(), some);
    ASSERT_EQ(run(body_of(write)).bytes, integer(static_cast<std::int64_t>(value.size())));
    const KvRequest read{.op = KvOp::kReadRange,
                         .key = bytes(key),
                         .first = static_cast<std::int64_t>(at) - 10,
                         .last = static_cast<std::int64_t>(at + some.size() + 9)};
    if (at >= 10) {
      ASSERT_EQ(run(body_of(read)).bytes, value.substr(at - 10, some.size() + 20));
    }
  }
  ASSERT_EQ(get(key), value);
  EXPECT_TRUE(hashes_agree(service_));
  std::string other = value;
  other[kPieceBytes] ^= 1;
  const auto swap = [&](const std::string& expected) {
    return run(body_of({.op = KvOp::kCompareAndSet,
                        .key = bytes(key),
                        .value = bytes("short"),
                        .expected = bytes(expected)}));
  };
  EXPECT_EQ(swap(other), (Answer{CommandStatus::kRefused, value}));
  EXPECT_EQ(swap(value), kDone);
  EXPECT_EQ(get(key), "short");
}

TEST_F(KvLongTest, PiecesAreFoundByContentOnAnotherReplica) {
  std::vector<std::string> values;
  for (int i = 0; i < 200; ++i) {
    values.push_back(
        random_text(random_, random_() % (i % 20 == 0 ? kValueBytesMaxAtLevel1 : 200'000)));
    run(put_body(std::to_string(i), values.back()));
  }
  for (int i = 0; i < 200; i += 3) run(key_body(KvOp::kRemove, std::to_string(i)));
  KvService other(kOptions);
  copy(service_, other);
  const Status installed = other.on_segments_installed();
  ASSERT_TRUE(installed.ok()) << installed.error().message;
  EXPECT_EQ(other.room(), service_.room());
  EXPECT_TRUE(hashes_agree(other));
  for (int i = 0; i < 200; ++i) {
    const std::string wanted = i % 3 == 0 ? "" : values[static_cast<std::size_t>(i)];
    ASSERT_EQ(harness_.run(other, key_body(KvOp::kReadAndRemove, std::to_string(i))).bytes, wanted);
  }
  EXPECT_LE(other.segments().count(), kKeyClasses) << "a piece is left";
}

TEST_F(KvLongTest, PiecesThatAreMissingOrLeftOverAreRefused) {
  run(put_body("k", random_text(random_, 7 * kPieceBytes + 5)));  // pieces in two segments
  run(put_body("short", "v"));
  KvService other(kOptions);
  const std::uint32_t segments = service_.segments().id_end();
  for (std::uint32_t i = 0; i < segments; ++i) {
    copy(service_, other);
    ASSERT_TRUE(other.on_segments_installed().ok());
    const bool pieces =
        reinterpret_cast<const KvSegment*>(other.segments().at(SegmentId{i}))->kind ==
        KvSegmentKind::kPieces;
    const bool of_long_value =
        other.segments().header(SegmentId{i}).key_class == class_of(KvTable::hash_of(bytes("k")));
    other.segments().destroy(SegmentId{i});
    EXPECT_EQ(other.on_segments_installed().ok(), !pieces && !of_long_value);
  }
  // A piece that is sound by itself, but has the content of another.
  copy(service_, other);
  for (std::uint32_t i = 0; i < segments; ++i) {
    auto& segment = *reinterpret_cast<KvPieceSegment*>(other.segments().at(SegmentId{i}));
    if (segment.kind != KvSegmentKind::kPieces) continue;
    segment.pieces[0].data[9] ^= std::byte{1};
    EXPECT_FALSE(other.on_segments_installed().ok());
    segment.pieces[0].hash = segment.pieces[0].computed_hash();
    EXPECT_TRUE(other.on_segment_installed(SegmentId{i}).ok());
    EXPECT_FALSE(other.on_segments_installed().ok());
    break;
  }
}

// What lies in logs and on disks, byte by byte.
TEST(KvStored, BodiesAreReadForEver) {
  const auto decoded = [](const std::string& body) {
    KvCommand command;
    EXPECT_EQ(decode(bytes(body), command), CommandStatus::kOk);
    return command;
  };
  using namespace std::string_literals;
  const std::string swap = "\5\0\1\0\2\0\3\0kabxyz"s;
  EXPECT_EQ(text(decoded(swap).key), "k");
  EXPECT_EQ(text(decoded(swap).value), "ab");
  EXPECT_EQ(text(decoded(swap).expected), "xyz");
  const std::string wide_swap = "\5\0\0\1\0\0\0\0\2\0\0\0\3\0\0\0\1\0\0\0\0\0\0\0kabxyz"s;
  EXPECT_EQ(text(decoded(wide_swap).expected), "xyz");
  for (const std::string& pairs :
       {"\15\0\0\0\0\0\1\0\2\0\3\0keyab"s, "\15\0\0\1\0\0\1\0\2\0\0\0\3\0\0\0keyab"s}) {
    const KvCommand command = decoded(pairs);
    ItemReader items(command);
    Bytes key;
    Bytes value;
    ASSERT_TRUE(items.next(key, value));
    EXPECT_EQ(text(key) + text(value), "keyab");
    EXPECT_FALSE(items.next(key, value));
  }
}

TEST(KvStored, EntriesAreReadForEver) {
  KvService service(kOptions);
  ServiceHarness harness;
  harness.run(service, put_body("key", "value"));
  const auto& segment = *reinterpret_cast<const KvSegment*>(service.segments().at(SegmentId{0}));
  segment.for_each([](const KvEntry& entry, std::uint16_t) {
    const std::string stored(reinterpret_cast<const char*>(&entry), 24);
    using namespace std::string_literals;
    EXPECT_EQ(stored.substr(12), "\5\0\2\0keyvalue"s);
    EXPECT_EQ(entry.hash, dataplane::hash_bytes(bytes("keyvalue"), 3));
    EXPECT_EQ(entry.position, position_of(KvTable::hash_of(bytes("key"))));
  });
}

}  // namespace
}  // namespace annulus::statemachine::kv
