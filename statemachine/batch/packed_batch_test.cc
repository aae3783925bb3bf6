#include "statemachine/batch/packed_batch.h"

#include <random>

#include "statemachine/client.h"
#include "tests/support/engine_fixture.h"

namespace annulus::statemachine {
namespace {

class PackedBatches : public EachSetupFixture {
 protected:
  /// Commands whose values repeat themselves.
  std::vector<TestCommand> commands(std::uint64_t first_sequence) {
    std::vector<TestCommand> all;
    for (std::uint64_t i = 0; i < 20; ++i) {
      all.push_back(put(first_sequence + i, std::to_string(i), std::string(300, 'v')));
    }
    return all;
  }
  Bytes packed(const std::vector<TestCommand>& commands) {
    Bytes bytes = batch(commands, sequence_ + 1);
    bytes.resize(BatchPacker(kCompressFrom).pack(bytes));
    return bytes;
  }
  PackedHead& head_of(Bytes& packed) {
    return *reinterpret_cast<PackedHead*>(packed.data() + sizeof(BatchHeader));
  }
};
INSTANTIATE_FOR_EACH_SETUP(PackedBatches);

TEST_P(PackedBatches, AreExecutedAsIfTheyWereNot) {
  const Bytes bytes = packed(commands(1));
  EXPECT_LT(bytes.size(), 1'000u);
  const std::uint64_t value = decide_bytes(bytes);
  for (std::uint32_t i = 0; i < 20; ++i) {
    const Answer answer = first_.answer(value, i);
    EXPECT_EQ(answer.status, CommandStatus::kOk);
  }
  EXPECT_EQ(value_of("7"), std::string(300, 'v'));
  expect_same_state();
}

TEST_P(PackedBatches, StayWholeWhereThatIsNotClearlySmaller) {
  std::mt19937 random(1);
  std::string noise(4'000, '\0');
  for (char& byte : noise) byte = static_cast<char>(random());
  BatchPacker packer(kCompressFrom);
  for (const std::string& value : {noise, std::string("short")}) {
    Bytes bytes = batch({put(1, "a", value)}, 1);
    const Bytes before = bytes;
    EXPECT_EQ(packer.pack(bytes), before.size());
    EXPECT_EQ(bytes, before);
  }
}

TEST_P(PackedBatches, HaveTheCodecThatTheirContentAsksFor) {
  std::mt19937 random(1);
  std::string digits(4'000, '\0');  // nothing repeats itself, but half of each byte is idle
  for (char& byte : digits) byte = "0123456789abcdef"[random() % 16];
  std::uint64_t writes = 0;
  for (const auto& [value, codec] :
       {std::pair{std::string(4'000, 'v'), Codec::kLz4}, {digits, Codec::kZstd}}) {
    Bytes bytes = packed({put(++writes, "a", value)});
    EXPECT_EQ(head_of(bytes).codec, static_cast<std::uint8_t>(codec));
    decide_bytes(bytes);
    EXPECT_EQ(value_of("a"), value);
  }
}

TEST_P(PackedBatches, ThatCannotBeReadAreAnsweredWithErrorsAndHarmNobodyElse) {
  std::vector<Bytes> bad(7, packed(commands(1)));
  head_of(bad[0]).codec = 9;
  head_of(bad[1]).bytes = kUnpackedBytesMax + 1;
  head_of(bad[2]).bytes = 100;  // and more comes out
  head_of(bad[3]).bytes = head_of(bad[3]).bytes + 8;
  head_of(bad[4]).hash = 1;
  bad[5].resize(bad[5].size() - 20);
  head_of(bad[6]).zero[1] = 1;
  std::uint64_t refused = 0;
  for (Bytes& bytes : bad) {
    reinterpret_cast<BatchHeader*>(bytes.data())->sequence = sequence_ + 1;
    const std::uint64_t value = decide_bytes(bytes);
    ++refused;
    for (Replica* replica : {&first_, &second_}) {
      EXPECT_EQ(replica->count(WorkerCounter::kRefusedPacked), refused);
    }
    for (std::uint32_t i = 0; i < 20; ++i) {
      const Answer answer = first_.answer(value, i);
      EXPECT_EQ(answer.status, CommandStatus::kMalformed);
    }
  }
  // The same commands were not executed before.
  const std::uint64_t value = decide_bytes(packed(commands(1)));
  const Answer answer = first_.answer(value);
  EXPECT_EQ(answer.status, CommandStatus::kOk);
  expect_same_state();
}

}  // namespace
}  // namespace annulus::statemachine
