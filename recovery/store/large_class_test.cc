// One key class holds nearly all of the state, as it does if most keys have one hash tag.
#include "recovery/store/shrinker.h"
#include "tests/support/store_fixture.h"

namespace annulus::recovery {
namespace {

class LargeClassTest : public StoreFixture {
 protected:
  LargeClassTest() {
    for (int i = 0; i < 80; ++i) {
      key_ = statemachine::key_in_class(7, std::to_string(i) + ":");
      decide({put(key_, std::string(50'000, 'v'))});
    }
    write_image();
  }
  void write_image() {
    replica_->store->mark_missing(unit_of_key(key_));
    EXPECT_TRUE(replica_->write_root(instance_));
  }

  std::string key_;
};
INSTANTIATE_TEST_SUITE_P(All, LargeClassTest,
                         testing::Values(StoreSetup{.has_default_sizes = true}),
                         testing::PrintToStringParamName());

// The replica admits new commands in proportion to the progress, so the cluster stalls without any.
TEST_P(LargeClassTest, ALoadMakesSteadyProgress) {
  restart();
  double before = 0;
  for (int step = 0; step < 1'000 && replica_->loader.has_other_work(); ++step) {
    replica_->load_step();
    const double progress = replica_->loader.progress();
    ASSERT_GE(progress, before);
    ASSERT_LT(progress, before + 0.32);
    before = progress;
  }
  EXPECT_EQ(before, 1);
}

TEST_P(LargeClassTest, TheFileKeepsRoomForTheNextImage) {
  // Both roots keep their images, so the third image lies behind two others.
  write_image();
  write_image();
  StoreOptions& options = replica_->options;
  options.image_bytes_under_way = options.replay_bytes = options.spare_file_bytes = 256U << 10U;
  const UnitRecord& record = replica_->store->catalog().units[unit_of_key(key_)].record;
  const std::uint64_t image_cut = record.image_cut;
  Shrinker shrinker(*replica_->store, replica_->storage(), options);
  for (int turn = 0; turn < 500; ++turn) {
    shrinker.poll(replica_->now += 10 * kMillisecond);
    replica_->store_step(instance_);
  }
  EXPECT_EQ(record.image_cut, image_cut);
}

}  // namespace
}  // namespace annulus::recovery
