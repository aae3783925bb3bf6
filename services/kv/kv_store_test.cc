#include "services/kv/kv_store.h"

#include <gtest/gtest.h>

#include "services/kv_service/kv_service.h"

namespace annulus::statemachine::kv {
namespace {

/// Has `owner` store a short key with an empty value, by the effect of a put.
void put_by_owner(KvStore& store, std::uint32_t owner, const std::string& key) {
  const std::string effect = std::string{5, static_cast<char>(key.size()), 0} + key;
  const std::uint32_t key_class = class_of(KvTable::hash_of(as_bytes(key)));
  ASSERT_TRUE(store.apply_effect(owner, key_class, as_bytes(effect)));
}

TEST(KvStore, KeepsTheWeightOfAnOwnerThatIsRemoved) {
  KvService store({.limit_bytes = 1U << 20U});
  store.set_owners(3);
  put_by_owner(store, 0, "a");
  put_by_owner(store, 2, "b");
  store.set_owners(1);
  EXPECT_EQ(store.used_bytes(), 2 * entry_weight(1, 0));
  EXPECT_EQ(store.room(), store.reserved_bytes() - store.used_bytes());
}

TEST(KvStore, WeighsOnlyTheClassesThatItHolds) {
  KvService store({.limit_bytes = 1U << 20U});
  store.set_owners(3);
  store.use_hash_tags();  // Otherwise hold() converts the table, which adds internal keys.
  for (std::uint32_t i = 0; i < 2'000; ++i) put_by_owner(store, i % 3, std::to_string(i));
  const std::uint64_t kept = store.summarize(7, nullptr).weight;
  ASSERT_GT(kept, 0U);
  ASSERT_TRUE(store.hold({7, 7}));
  EXPECT_EQ(store.used_bytes(), kept);
}

}  // namespace
}  // namespace annulus::statemachine::kv
