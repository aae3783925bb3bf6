// Which extents of which stores rebuild a unit as of an instance.
#include "recovery/loader/load_plan.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

namespace annulus::recovery {
namespace {

class LoadPlanTest : public testing::Test {
 protected:
  /// One unit, with an image at the first cut and a piece up to each other one. The offset of an
  /// extent is the instance that it leads to.
  static Catalog with_cuts(const std::vector<std::uint64_t>& cuts) {
    Catalog catalog(1);
    catalog.through = consensus::Instance{cuts.back()};
    StoredUnit& unit = catalog.units[0];
    unit.is_stored = true;
    unit.record.image_instance = cuts[0];
    unit.image.push_back({.offset = cuts[0], .kind = ExtentKind::kImage});
    for (std::size_t i = 1; i < cuts.size(); ++i) {
      unit.pieces.push_back({.offset = cuts[i],
                             .after = cuts[i - 1],
                             .instances = static_cast<std::uint32_t>(cuts[i] - cuts[i - 1]),
                             .kind = ExtentKind::kPiece});
    }
    return catalog;
  }
  /// Each read as its source and offset, and of a piece the instances that are replayed.
  std::string plan(std::uint64_t target, bool may_mix = true) {
    const std::vector<Source*> sources{&own_, &peer_};
    const auto found = plan_load(0, consensus::Instance{target}, sources, may_mix);
    if (!found) return "none";
    std::string text;
    for (const PlannedRead& read : found->reads) {
      text += (text.empty() ? "" : " ") + read.source->name + std::to_string(read.extent.offset);
      if (read.extent.kind == ExtentKind::kImage) continue;
      text += ":" + std::to_string(std::max(raw(read.after), read.extent.after.get()) + 1) + "-" +
              std::to_string(raw(std::min(read.through, read.extent.through())));
    }
    return text;
  }

  Catalog own_catalog_ = with_cuts({10, 20, 30});
  Catalog peer_catalog_ = with_cuts({15, 25, 35, 45});
  Source own_{.catalog = &own_catalog_, .is_own = true, .name = "own"};
  Source peer_{.catalog = &peer_catalog_, .name = "peer"};
};

TEST_F(LoadPlanTest, OwnStoreIsPreferred) { EXPECT_EQ(plan(30), "own10 own20:11-20 own30:21-30"); }

TEST_F(LoadPlanTest, PeerGivesOnlyWhatFollowsTheOwnTail) {
  EXPECT_EQ(plan(45), "own10 own20:11-20 own30:21-30 peer35:31-35 peer45:36-45");
  EXPECT_EQ(plan(45, false), "peer15 peer25:16-25 peer35:26-35 peer45:36-45");
}

TEST_F(LoadPlanTest, DamagedPieceIsBridgedByAPeerWithOtherCuts) {
  own_.damaged = {30};
  EXPECT_EQ(plan(30), "own10 own20:11-20 peer25:21-25 peer35:26-30");
}

TEST_F(LoadPlanTest, PeerGivesItsImageIfItsTailBeginsTooLate) {
  own_.damaged = {20};
  EXPECT_EQ(plan(30), "peer15 peer25:16-25 peer35:26-30");
}

TEST_F(LoadPlanTest, ImageThatIsDamagedOrTooNewIsNotUsed) {
  own_.damaged = {10};
  EXPECT_EQ(plan(20), "peer15 peer25:16-20");
  EXPECT_EQ(plan(12), "none");
}

TEST_F(LoadPlanTest, SourceThatIsGoneOrHasFailedIsNotUsed) {
  own_.unusable = {0};
  EXPECT_EQ(plan(25), "peer15 peer25:16-25");
  peer_.catalog = nullptr;
  EXPECT_EQ(plan(25), "none");
}

}  // namespace
}  // namespace annulus::recovery
