// A root without an image of a whole service gives it the state that a new process would have.
#include <gtest/gtest.h>

#include <memory>

#include "tests/support/engine_fixture.h"
#include "tests/support/tally_service.h"

namespace annulus::statemachine {
namespace {

class EmptyRootTest : public EngineFixture {
 protected:
  void load_empty_root() {
    RootToLoad root;
    root.units.resize(replica_.storage().units.count());
    ASSERT_TRUE(replica_.begin_load(root, Instance{}));
    replica_.poll();
    ASSERT_TRUE(replica_.storage().phase == StorageLink::Phase::kRunning);
  }

  /// Executes a log with one command for the service, and returns the service's hash.
  ContentHash replay() {
    replica_.answers.clear();
    replica_.push(batch({{0, 1, open_body(64, 64, false), kSystemService}}, 1), value_id(1), 1);
    replica_.push(batch({{session_, 1, kv_body(kv::KvOp::kPut, "a", "b"), kJournal}}, 2),
                  value_id(2), 2);
    replica_.poll();
    ContentHash hash;
    tally().hashes({&hash, 1});
    return hash;
  }

  Service& tally() { return *replica_.services[kJournal]; }

 private:
  Replica replica_{0, {}, std::make_unique<TallyService>(TallyService::Fault::kNone)};
};

TEST_F(EmptyRootTest, TheLogIsNotAppliedOnTopOfItsOwnResult) {
  const ContentHash once = replay();
  load_empty_root();
  EXPECT_EQ(replay(), once);
}

TEST_F(EmptyRootTest, TheServiceKeepsWhatItsConstructorCreated) {
  load_empty_root();
  const ContentHash once = replay();
  load_empty_root();
  ASSERT_EQ(tally().segments().count(), 1U);
  EXPECT_EQ(replay(), once);
}

}  // namespace
}  // namespace annulus::statemachine
