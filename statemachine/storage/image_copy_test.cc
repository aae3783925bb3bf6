#include "statemachine/storage/image_copy.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <memory>
#include <random>
#include <thread>
#include <vector>

namespace annulus::statemachine {
namespace {

class ImageCopyTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kSegmentBytes = 16U << 10U;
  static constexpr std::uint32_t kSegments = 16;
  static constexpr std::size_t kRecordBytes = sizeof(RecordHead) + kSegmentBytes;

  ImageCopyTest() {
    for (std::uint32_t i = 0; i < kSegments; ++i) create();
  }
  SegmentId create() {
    const SegmentId id = *store_.create(0);
    store_.header(id).used_bytes = kSegmentBytes;
    return id;
  }
  void fill(SegmentId id, std::uint8_t value) {
    store_.before_change(id);
    std::memset(store_.at(id) + sizeof(SegmentHeader), value,
                kSegmentBytes - sizeof(SegmentHeader));
  }
  void begin(std::uint8_t value) {
    for (const SegmentId id : store_.segments_of(0)) fill(id, value);
    image_.want();
    ASSERT_TRUE(image_.accept());
    image_.begin({}, &store_, store_.segments_of(0));
  }
  /// Reads the rest of the image in portions of this size.
  std::vector<std::byte> read(std::size_t portion) {
    std::vector<std::byte> all;
    std::vector<std::byte> room(portion);
    while (const std::size_t count = image_.read(room, false)) {
      all.insert(all.end(), room.begin(), room.begin() + static_cast<std::ptrdiff_t>(count));
    }
    return all;
  }
  static bool has_only(std::span<const std::byte> image, std::uint8_t value) {
    const std::vector<std::byte> expected(kSegmentBytes - sizeof(SegmentHeader), std::byte{value});
    for (std::size_t end = kRecordBytes; end <= image.size(); end += kRecordBytes) {
      if (std::memcmp(&image[end - expected.size()], expected.data(), expected.size()) != 0) {
        return false;
      }
    }
    return image.size() == kSegments * kRecordBytes;
  }

  SegmentStore store_{1, kSegmentBytes, 2 * kSegments};
  ImageCopy image_;
};

TEST_F(ImageCopyTest, AnImageThatWasCopiedAheadDoesNotNeedItsStore) {
  begin(7);
  while (image_.copy_ahead() != 0) {
  }
  std::destroy_at(&store_);
  std::construct_at(&store_, 2, kSegmentBytes, 1);
  const std::vector<std::byte> image = read(kRecordBytes);
  ASSERT_TRUE(has_only(image, 7));
  EXPECT_EQ(reinterpret_cast<const RecordHead*>(image.data())->key_class, raw(class_id(1, 0)));
}

TEST_F(ImageCopyTest, HasEachSegmentAsOfItsBeginningWhoeverCopiesIt) {
  for (std::uint8_t round = 1; round < 200; ++round) {
    begin(round);
    std::jthread owner([this, round] {
      std::vector<SegmentId> ids = store_.segments_of(0);
      std::ranges::shuffle(ids, std::mt19937(round));
      for (const SegmentId id : ids) {
        if (static_cast<std::uint32_t>(id) % 4 == 0) store_.destroy(id);
        fill(static_cast<std::uint32_t>(id) % 4 == 0 ? create() : id, 0);
      }
    });
    EXPECT_TRUE(has_only(read(round % 2 == 0 ? kRecordBytes : 5'000), round)) << int{round};
    EXPECT_EQ(image_.progress(), ImageCopy::Progress::kDone);
    image_.finish();
    owner.join();
    ASSERT_FALSE(image_.is_protecting());
  }
}

TEST_F(ImageCopyTest, AnUnfinishedImageLeavesNothingProtected) {
  begin(1);
  fill(SegmentId{3}, 2);
  image_.finish();
  for (const SegmentId id : store_.segments_of(0)) EXPECT_FALSE(store_.is_protected(id));
  begin(3);
  store_.before_class_emptied(0);
  EXPECT_TRUE(read(kRecordBytes).empty());
  EXPECT_EQ(image_.progress(), ImageCopy::Progress::kCancelled);
  EXPECT_FALSE(image_.is_protecting());
}

// The store may be slow, and the segment may belong to another class's image by now.
TEST_F(ImageCopyTest, TheEndOfAnEarlierProtectionLeavesALaterOneAlone) {
  const SegmentStore::Protection earlier = store_.protect(SegmentId{0}, image_);
  store_.set_frozen(SegmentId{0}, true);
  ASSERT_TRUE(store_.end(earlier));
  const SegmentStore::Protection later = store_.protect(SegmentId{0}, image_);
  store_.set_frozen(SegmentId{0}, false);
  EXPECT_FALSE(store_.end(earlier));
  EXPECT_TRUE(store_.lasts(later));
  EXPECT_TRUE(store_.end(later));
}

}  // namespace
}  // namespace annulus::statemachine
