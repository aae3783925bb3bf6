// Key classes are read from a disk that is slow to take reads.
#include "recovery/store/checkpoint_reader.h"

#include <gtest/gtest.h>

#include <algorithm>

#include "dataplane/hash.h"
#include "tests/support/memory_disk.h"

namespace annulus::recovery {
namespace {

class CheckpointReaderTest : public testing::Test {
 protected:
  using Reading = statemachine::StoredSegments::Reading;

  void SetUp() override {
    std::ranges::fill(platter_->bytes, std::byte{7});
    CheckpointSegment segment{};
    segment.bytes = kBlockBytes;
    segment.hash = dataplane::hash_bytes(std::span<const std::byte>(platter_->bytes));
    auto disk = std::make_unique<support::MemoryDisk>(platter_);
    disk_ = disk.get();
    reader_ = CheckpointReader::make(std::move(disk), {segment}, {}).value();
  }

  std::shared_ptr<support::Platter> platter_ = std::make_shared<support::Platter>(1);
  support::MemoryDisk* disk_ = nullptr;
  std::unique_ptr<CheckpointReader> reader_;
  std::span<const std::byte> read_;
};

TEST_F(CheckpointReaderTest, ReadThatTheKernelDidNotTakeIsGivenAgain) {
  disk_->submits_needed = 2;
  ASSERT_TRUE(reader_->begin(0));
  EXPECT_EQ(reader_->front(read_), Reading::kUnderWay);
  ASSERT_EQ(reader_->front(read_), Reading::kHere);
  EXPECT_TRUE(std::ranges::equal(read_, platter_->bytes));
}

}  // namespace
}  // namespace annulus::recovery
