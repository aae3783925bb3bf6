// What an engine keeps when it is given a root.
#include <gtest/gtest.h>

#include <memory>
#include <set>
#include <string>

#include "tests/support/engine_fixture.h"
#include "tests/support/tally_service.h"

namespace annulus::statemachine {
namespace {

RootToLoad empty_root(Replica& replica) {
  return {.units = std::vector<RootToLoad::Unit>(replica.storage().units.count())};
}

TEST(EmptyRootTest, AServiceKeepsWhatItsConstructorCreated) {
  Replica replica{0, {}, std::make_unique<TallyService>(TallyService::Fault::kNone)};
  ASSERT_TRUE(replica.begin_load(empty_root(replica), Instance{}));
  replica.poll();
  EXPECT_TRUE(replica.storage().phase == StorageLink::Phase::kRunning);
  EXPECT_EQ(replica.services[kJournal]->segments().count(), 1U);
}

using EarlierRootDeathTest = EngineFixture;

TEST_F(EarlierRootDeathTest, AnEngineNeverGoesBack) {
  decide({put(1, "k", "v")});
  EXPECT_DEATH(second_.begin_load(empty_root(second_), Instance{}), "sequenced");
}

class QueryDuringLoadTest : public EachSetupFixture {
 protected:
  QueryDuringLoadTest() : EachSetupFixture({.is_upgraded = true}) {}
};
INSTANTIATE_FOR_EACH_SETUP(QueryDuringLoadTest);

// Without the confirmation, the client would not ask this replica again for half a second.
TEST_P(QueryDuringLoadTest, ItIsConfirmedOnceItsReadHasBeenExecuted) {
  const auto value = decide({put(1, "k", "v"), read("k")});
  first_.ask_for_copy(instance_);
  first_.poll();
  const StateCopy copy = first_.take_copy().value();
  second_.answers.clear();
  ASSERT_TRUE(second_.begin_load(copy.root, copy.through));
  second_.push(batch({put(1, "k", "v"), read("k")}, value), value_id(value), 0,
               DeliveryKind::kQuery);
  ASSERT_TRUE(copy.load(second_.storage(), [&] {
    second_.turn();
    EXPECT_TRUE(second_.confirmed_queries == 0 || second_.has_answer(value, 1));
  }));
  second_.poll();
  EXPECT_EQ(second_.answer(value, 1).bytes, "v");
  EXPECT_EQ(second_.confirmed_queries, 1U);
}

/// The second replica has loaded a root without the class of `lost_`, and follows the order.
class KeptUnitsTest : public EachSetupFixture {
 protected:
  using Units = std::set<std::uint32_t>;

  KeptUnitsTest() {
    decide({put(1, intact_, "a"), put(2, lost_, "b")});
    StateCopy copy = copy_first();
    EXPECT_TRUE(second_.begin_load(copy.root, copy.through));
    copy.root.units[unit_of(lost_)].is_stored = false;
    EXPECT_TRUE(copy.load(second_.storage(), [this] { second_.turn(); }));
  }

  std::uint32_t unit_of(const std::string& key) {
    return second_.storage().units.unit_of(class_id(kKv, key_class_of_key(key)));
  }

  /// Gives the second replica a root of the present instance. Returns the units that it loads.
  Units complete_from_later_root() {
    StateCopy copy = copy_first();
    StorageLink& link = second_.storage();
    link.root = copy.root;
    link.root.keeps_units = true;
    EXPECT_TRUE(second_.deliveries.push({DeliveryKind::kLoadRoot, copy.through}));
    for (int turn = 0; turn < 100; ++turn) second_.turn();
    ++link.loads_announced;  // This is late, unless a command has held the engine up.
    while (link.loads_begun != 2) second_.turn();
    copy.root = link.root;
    EXPECT_TRUE(copy.load(link, [this] { second_.turn(); }));
    second_.poll();
    expect_same_state();
    Units loaded;
    for (std::uint32_t unit = 0; unit < link.units.count(); ++unit) {
      if (copy.root.units[unit].is_stored) loaded.insert(unit);
    }
    return loaded;
  }

  const std::string intact_ = key_in_class(1);
  const std::string lost_ = key_in_class(2);

 private:
  StateCopy copy_first() {
    first_.ask_for_copy(instance_);
    first_.poll();
    return first_.take_copy().value();
  }
};
INSTANTIATE_FOR_EACH_SETUP(KeptUnitsTest);

TEST_P(KeptUnitsTest, OnlyTheMissingClassIsLoaded) {
  decide({put(3, lost_, "c"), put(4, intact_, "d"), {session_, 5, to_bytes("entry"), kJournal}});
  EXPECT_EQ(complete_from_later_root(), Units{unit_of(lost_)});
}

TEST_P(KeptUnitsTest, AClassThatDependsOnTheMissingOneIsLoadedToo) {
  decide({{session_, 3, kv_items(kv::KvOp::kCopy, {lost_, intact_})}});
  EXPECT_EQ(complete_from_later_root(), (Units{unit_of(intact_), unit_of(lost_)}));
}

TEST_P(KeptUnitsTest, AClassThatLacksACachedAnswerIsLoadedToo) {
  decide({{session_, 3, kv_items(kv::KvOp::kRemoveMany, {intact_, lost_})}});
  EXPECT_EQ(complete_from_later_root(), (Units{unit_of(intact_), unit_of(lost_)}));
}

TEST_P(KeptUnitsTest, AnAcknowledgedCommandNeedsOnlyItsPartInAClass) {
  decide({{session_, 3, kv_items(kv::KvOp::kRemoveMany, {intact_, lost_})}});
  decide({{session_, 4, kv_body(kv::KvOp::kPut, intact_, "c"), kKv, 0, 4}});
  EXPECT_EQ(complete_from_later_root(), Units{unit_of(lost_)});
}

}  // namespace
}  // namespace annulus::statemachine
