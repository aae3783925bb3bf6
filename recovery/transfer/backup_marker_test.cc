// A replica offers a backup the root of exactly its marker's instance, and keeps that root.
#include "recovery/transfer/backup_marker.h"

#include <gtest/gtest.h>

#include "consensus/wire/founding_filter.h"
#include "consensus/wire/transfer_messages.h"
#include "recovery/recovery_roles.h"
#include "recovery/store/state_file.h"
#include "tests/support/engine_replica.h"
#include "tests/support/frames.h"
#include "tests/support/memory_disk.h"

namespace annulus::recovery {
namespace {

using consensus::MessageType;
using consensus::StateManifest;
using consensus::StateOffer;

/// The parameter says whether the replica has a disk.
class BackupMarkerTest : public testing::TestWithParam<bool> {
 protected:
  static constexpr std::uint32_t kCutBytes = 4'000;
  static constexpr std::uint64_t kBackupEpoch = 1;  // that of all frames of support::Frames

  BackupMarkerTest() {
    const RecoveryOptions options{.store = {.replay_bytes = kCutBytes}};
    std::optional<OpenedFile> file;
    if (GetParam()) {
      auto disk = std::make_unique<support::MemoryDisk>(std::make_shared<support::Platter>(2'048));
      disk_ = disk.get();
      file = open_state_file(std::move(disk), {}, options.store, replica_.engine()).value();
    }
    roles_ = recovery_roles(replica_.storage(), std::move(file), options)(
        {members_, 0, learner_, check_, replica_.exchange, replica_.deliveries, pool_, founding_});
    decide(100);
  }
  ~BackupMarkerTest() override { replica_.poll(); }

  void turn() {
    roles_->tick(now_ += 10 * kMicrosecond, effects_, true);
    effects_.clear();
    replica_.turn();
  }
  void turns() {
    for (int i = 0; i < 200; ++i) turn();
  }
  /// Gives turns only while the replica has no room. The engine skips the value as malformed.
  std::uint64_t decide(support::Content content) {
    for (int i = 0; !roles_->has_room(); ++i) {
      CHECK(i < 10'000);
      turn();
    }
    learner_.restart_at(support::at(++instance_ + 1));
    roles_->take({consensus::DeliveryKind::kDecided, support::at(instance_), content.value,
                  std::move(content.bytes)});
    return instance_;
  }
  std::uint64_t decide(std::uint32_t bytes) { return decide(frames_.content(instance_, bytes)); }
  std::uint64_t decide_marker(std::uint64_t sequence, std::uint64_t epoch = kBackupEpoch) {
    support::Content marker = frames_.content(instance_, 72, kBackupMask);
    marker.value.id = {consensus::kNoNode, epoch, sequence};
    return decide(std::move(marker));
  }
  /// Each of the long values is followed by a cut.
  void decide_several_cuts() {
    for (int i = 0; i < 4; ++i) {
      decide(100);
      decide(2 * kCutBytes);
    }
  }

  template <typename Message>
  StateManifest answer_to(MessageType type, const Message& message) {
    EXPECT_TRUE(
        roles_->on_message(frames_.frame(consensus::kNoNode, type, message), now_, effects_));
    StateManifest answer{};
    if (effects_.size() != 0) std::memcpy(&answer, effects_.frames()[0].message(), sizeof answer);
    effects_.clear();
    return answer;
  }
  StateManifest offer_from(std::uint64_t from) {
    for (int i = 0; i < 1'000; ++i, turn()) {
      const StateManifest answer = answer_to(MessageType::kStateAsk, consensus::StateAsk{from});
      if (StateOffer{answer.offer} == StateOffer::kHere) return answer;
    }
    ADD_FAILURE() << "no root is offered";
    return {};
  }
  bool has_lease(const StateManifest& offer) {
    const consensus::StatePull pull{offer.lease, 1U, 0U, 8U, 1U};
    return StateOffer{answer_to(MessageType::kStatePull, pull).offer} != StateOffer::kExpired;
  }

  support::Frames frames_;
  statemachine::Replica replica_{0};
  const consensus::Configuration members_ = support::configuration(3);
  dataplane::BufferPool pool_{16, support::kValueBytesMax};
  consensus::Learner learner_{members_, 0, {}, pool_};
  consensus::FoundingFilter founding_{members_};
  consensus::HistoryCheck check_{members_, learner_.history(),
                                 consensus::HistoryCheck::Role::kReplica};
  consensus::Effects effects_;
  support::MemoryDisk* disk_ = nullptr;
  std::unique_ptr<consensus::ReplicaRecovery> roles_;
  std::uint64_t instance_ = 0;
  Nanos now_ = 0;
};
INSTANTIATE_TEST_SUITE_P(WithAndWithoutDisk, BackupMarkerTest, testing::Bool());

TEST_P(BackupMarkerTest, RootIsAsOfTheMarkerAndStaysWhenLaterOnesFollow) {
  offer_from(1);
  const std::uint64_t marker = decide_marker(1);
  decide_several_cuts();
  turns();
  EXPECT_EQ(offer_from(marker).instance, marker);
  EXPECT_GT(offer_from(marker + 1).instance, marker);
}

TEST_P(BackupMarkerTest, NoValuePassesAMarkerWhoseCutHasToWait) {
  offer_from(1);
  for (std::uint32_t i = 0; i < statemachine::kCutsUnderWayMax; ++i) decide(2 * kCutBytes);
  const std::uint64_t marker = decide_marker(1);
  EXPECT_FALSE(roles_->has_room());
  decide_several_cuts();
  turns();
  EXPECT_EQ(offer_from(marker).instance, marker);
}

TEST_P(BackupMarkerTest, AllOwedImagesBeginAtAMarkerThatMeetsACutInTheEngine) {
  offer_from(1);
  decide(2 * kCutBytes);
  const std::uint64_t marker = decide_marker(1);
  bool wants_all = false;
  for (int i = 0; i < 200; ++i, replica_.turn()) {
    roles_->tick(now_ += 10 * kMicrosecond, effects_, true);
    effects_.clear();
    wants_all |= replica_.storage().owed_bytes_wanted == INT64_MAX;
  }
  EXPECT_TRUE(wants_all);
  EXPECT_EQ(offer_from(marker).instance, marker);
}

TEST_P(BackupMarkerTest, CutsThatWaitForASlowDiskAreNotJoinedAcrossTheMarker) {
  if (disk_ == nullptr) GTEST_SKIP() << "Memory is never slow.";
  offer_from(1);
  disk_->hold = true;
  decide_several_cuts();
  const std::uint64_t marker = decide_marker(1);
  decide_several_cuts();
  turns();
  disk_->hold = false;
  while (!disk_->writes().empty()) disk_->complete(0);
  turns();
  EXPECT_EQ(offer_from(marker).instance, marker);
}

TEST_P(BackupMarkerTest, RepeatedMarkerIsIgnoredAndANewOneCounts) {
  offer_from(1);
  const std::uint64_t first = decide_marker(1);
  turns();
  decide_marker(1);
  turns();
  EXPECT_EQ(offer_from(first).instance, first);
  const std::uint64_t second = decide_marker(2);
  decide_several_cuts();
  turns();
  EXPECT_EQ(offer_from(second).instance, second);
}

TEST_P(BackupMarkerTest, MarkerOfAnotherBackupMakesNoCut) {
  const std::uint64_t before = offer_from(1).instance;
  decide_marker(1, kBackupEpoch + 1);
  turns();
  EXPECT_EQ(offer_from(1).instance, before);
}

TEST_P(BackupMarkerTest, LeaseEndsWhenTheBackupSaysSoOrFallsSilent) {
  const StateManifest first = offer_from(1);
  answer_to(MessageType::kStateAsk, consensus::StateAsk{});
  EXPECT_FALSE(has_lease(first));
  const StateManifest second = offer_from(1);
  const auto let_pass = [this](Nanos time) {
    for (const Nanos end = now_ + time; now_ < end; now_ += 10 * kMillisecond) turn();
  };
  let_pass(2 * TransferOptions{}.lease);
  EXPECT_TRUE(has_lease(second));
  let_pass(TransferOptions{}.backup_lease + kSecond);
  EXPECT_FALSE(has_lease(second));
}

}  // namespace
}  // namespace annulus::recovery
