// What an image has when its worker reaches the cut long after the sequencer.
#include "statemachine/execution/checkpointing/checkpoint_cutter.h"

#include "statemachine/storage/records.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class CheckpointCutterTest : public EngineFixture {
 protected:
  CheckpointCutterTest() : EngineFixture({.workers = 3}, true) {}

  void cut() {
    ASSERT_TRUE(first_.deliveries.push({DeliveryKind::kCut, Instance{instance_}}));
    first_.poll();
  }
  static int count_answers(ImageCopy& image) {
    Bytes records(1U << 20U);
    std::size_t end = 0;
    while (const std::size_t more = image.read(std::span{records}.subspan(end), false)) end += more;
    int answers = 0;
    for (std::size_t at = 0; at < end;) {
      const auto& record = *reinterpret_cast<const RecordHead*>(&records[at]);
      answers += record.kind == RecordKind::kAnswer ? 1 : 0;
      at += record.size();
    }
    return answers;
  }
};

TEST_F(CheckpointCutterTest, AnEarlierCutKeepsTheAnswersThatTheImageOfALaterOneNeeds) {
  constexpr std::uint32_t kOfLastWorker = kv::kKeyClasses - 1;
  StorageLink& storage = first_.storage();
  ImageCopy& image = storage.images[storage.units.unit_of(class_id(kKv, kOfLastWorker))];
  first_.stalled = {2};
  decide({put(1, key_in_class(kOfLastWorker), "v")});
  cut();
  decide({put(2, key_in_class(0), "v")});
  image.want();
  cut();
  TestCommand confirming = put(3, key_in_class(0), "v");
  confirming.acked_below = 3;
  ASSERT_TRUE(first_.has_answer(decide({confirming})));
  first_.stalled.clear();
  first_.poll();
  EXPECT_EQ(count_answers(image), 1);
}

TEST_F(CheckpointCutterTest, TheTailOfABusyClassSkipsTheSmallBlocksAlsoAfterAShortCut) {
  StorageLink& storage = first_.storage();
  const std::uint32_t unit = storage.units.unit_of(class_id(kKv, 0));
  std::uint64_t sequence = 0;
  const auto ends_in_small_block = [&](int writes) {
    for (int i = 0; i < writes; ++i) {
      decide({put(++sequence, key_in_class(0), std::string(1'000, 'v'))});
    }
    cut();
    const std::unique_ptr<Cut> sealed = std::move(*storage.sealed_cuts.front());
    storage.sealed_cuts.pop();
    EXPECT_EQ(sealed->pieces[unit].empty(), writes == 0);
    bool is_small = false;
    sealed->pieces[unit].for_each_block([&](const TailBlock& each) { is_small = each.is_small(); });
    return is_small;
  };
  storage.records = true;
  ends_in_small_block(0);
  EXPECT_TRUE(ends_in_small_block(2));
  EXPECT_FALSE(ends_in_small_block(40));
  EXPECT_FALSE(ends_in_small_block(2));
  EXPECT_FALSE(ends_in_small_block(2));
  EXPECT_TRUE(ends_in_small_block(2));
}

}  // namespace
}  // namespace annulus::statemachine
