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

}  // namespace
}  // namespace annulus::statemachine
