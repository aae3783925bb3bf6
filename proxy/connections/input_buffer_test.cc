#include "proxy/connections/input_buffer.h"

#include <gtest/gtest.h>

#include <string>

#include "dataplane/mapping.h"

namespace annulus::proxy {
namespace {

class InputBufferTest : public testing::Test {
 protected:
  /// Does what one read does if no command is complete. Returns how many bytes had room.
  std::size_t receive(std::string_view bytes) {
    const std::size_t stored = input_.stored().size();
    const std::span<char> buffer = input_.prepare_read(shared_);
    const std::size_t added = bytes.copy(buffer.data() + stored, buffer.size() - stored);
    input_.keep({buffer.data(), stored + added});
    return added;
  }

  dataplane::Mapping block_{InputBuffer::kBlockBytes};
  InputBuffer input_{reinterpret_cast<char*>(block_.data())};
  InputBuffer::ReadBuffer shared_{};
};

TEST_F(InputBufferTest, KeepsTheRestWhenAnotherConnectionUsesTheSharedBuffer) {
  for (const std::size_t bytes : {std::size_t{10}, std::size_t{InputBuffer::kCopiedBytesMax + 1}}) {
    const std::string rest(bytes, 'r');
    receive("consumed" + rest);
    input_.keep(input_.stored().substr(8));
    shared_.fill('x');
    receive("more");
    EXPECT_EQ(input_.stored(), rest + "more");
    input_.keep({});
  }
}

TEST_F(InputBufferTest, GrowsOnlyWithinTheBudgetAndGivesItBack) {
  const std::string piece(InputBuffer::kReadBytes, 'p');
  while (!input_.is_full()) ASSERT_GT(receive(piece), 0u);
  SharedBudget budget(2 * InputBuffer::kBlockBytes - 1);
  EXPECT_FALSE(input_.grow(budget));
  budget.give_back(1);
  ASSERT_TRUE(input_.grow(budget));
  EXPECT_EQ(budget.left(), 0u);
  receive("end");
  EXPECT_TRUE(input_.stored() == std::string(InputBuffer::kBlockBytes, 'p') + "end");
  input_.release(budget);
  EXPECT_EQ(budget.left(), 2 * InputBuffer::kBlockBytes);
  EXPECT_FALSE(input_.is_long());
}

}  // namespace
}  // namespace annulus::proxy
