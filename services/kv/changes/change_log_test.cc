#include "services/kv/changes/change_log.h"

#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/kv/table/kv_rebuild.h"
#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {
namespace {

class ChangeLogTest : public testing::Test {
 protected:
  ChangeLogTest() { log_.renew(0, 10, 100'000); }

  void add(std::uint64_t instance, std::string_view key) {
    log_.add(0, instance, 0, as_bytes(key));
  }
  /// Returns the keys, the latest first.
  std::string read(std::uint64_t after, std::uint64_t last, std::size_t bytes = 4'096) const {
    std::vector<std::byte> reply(bytes);
    std::span<std::byte> room = reply;
    if (!log_.read(0, after, last, room)) return "unknown";
    std::string keys;
    for (Bytes rest = Bytes(reply).first(bytes - room.size()); !rest.empty();) {
      const auto change = decode_as<KvChange>(rest.first(sizeof(KvChange)));
      keys += as_text(rest.subspan(sizeof(change), change.key_bytes));
      rest = rest.subspan(sizeof(change) + change.key_bytes);
    }
    return keys;
  }

  KvTable table_{1, 1U << 20U};
  ChangeLog& log_ = table_.change_log();
};

TEST_F(ChangeLogTest, ItReturnsARangeOfInstancesAlsoAfterARollback) {
  add(11, "a");
  add(13, "b");
  add(12, "c");
  EXPECT_EQ(read(10, 12), "ca");
  EXPECT_EQ(read(12, 13), "b");
  EXPECT_EQ(read(13, 20), "");
  EXPECT_EQ(read(9, 20), "unknown");
  EXPECT_EQ(read(10, 20, 2 * sizeof(KvChange)), "unknown");
}

TEST_F(ChangeLogTest, OldChangesAreDroppedAndTheLeaseEnds) {
  add(11, "a");
  table_.advance(50'000);
  EXPECT_EQ(read(10, 11), "a");
  table_.advance(50'000 + ChangeLog::kKeptMs);
  EXPECT_EQ(read(10, 11), "unknown");
  EXPECT_EQ(read(11, 11), "");
  table_.advance(100'000);
  EXPECT_FALSE(log_.is_on(0));
}

TEST_F(ChangeLogTest, ItsMemoryIsBounded) {
  const std::string key(kKeyBytesMax, 'k');
  const std::uint64_t last = 11 + ChangeLog::kSharedBytes / key.size();
  for (std::uint64_t instance = 11; instance <= last; ++instance) add(instance, key);
  EXPECT_EQ(read(10, 11), "unknown");
  EXPECT_EQ(read(last / 2, last / 2 + 1), key);
}

TEST_F(ChangeLogTest, ItEndsWhenAClassIsLoadedOrGivenAway) {
  KvTable::Owner owner;
  ASSERT_TRUE(replace_class(table_, owner, 0, {}, {}, {}).ok());
  EXPECT_FALSE(log_.is_on(0));
  log_.renew(0, 20, 100'000);
  ASSERT_TRUE(rebuild_table(table_, owner.weight).ok());
  EXPECT_FALSE(log_.is_on(0));
  log_.renew(0, 30, 100'000);
  table_.remove({0, 0});
  EXPECT_FALSE(log_.is_on(0));
}

}  // namespace
}  // namespace annulus::statemachine::kv
