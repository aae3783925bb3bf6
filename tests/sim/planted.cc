#include "tests/sim/planted.h"

#include <sys/times.h>
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <utility>

#include "tests/sim/child.h"
#include "tests/sim/defects/defect.h"
#include "tests/sim/faults/abandoned_merge.h"
#include "tests/sim/faults/incidents.h"
#include "tests/sim/search.h"

namespace annulus::sim {
namespace {

constexpr auto kDefects = static_cast<std::size_t>(Defect::kCount);

/// Seeds tried when a recorded one finds nothing any more.
constexpr std::uint64_t kSearchedAgain = 100;

/// It shows only after a second restart from a checkpoint that was cut during a load, which random
/// faults hardly ever bring about. slow_load_test.cc plants it in that scenario.
constexpr Defect kFoundByScenario = Defect::kWaitingWriteNotInTail;

/// A seed that finds a defect; kept up to date from what `--replay-planted` prints.
struct Found {
  Defect defect;
  std::uint64_t seed;
};
constexpr Found kRecorded[] = {
    {Defect::kLearnerTakesLatestValue, 15},
    {Defect::kAcceptorVotesWithoutValue, 2},
    {Defect::kAcceptorForgetsPromise, 20},
    {Defect::kQuorumOneTooFew, 1},
    {Defect::kBallotNotUnique, 1},
    {Defect::kDecisionAcrossBallots, 1},
    {Defect::kPhase1MinorityEnough, 3},
    {Defect::kPhase1ForgetsAccepted, 1},
    {Defect::kDuplicateExecuted, 1},
    {Defect::kReplyBeforePrefix, 1},
    {Defect::kSkipUndecidedMask, 20},
    {Defect::kReplicaSkipsWrite, 1},
    {Defect::kReadsInSessionTable, 3},
    {Defect::kFloorRaisedAtSubmission, 1},
    {Defect::kCachedReplyOfNeighbour, 1},
    {Defect::kRepliesBySubstitute, 1},
    {Defect::kChecksumIgnored, 3},
    {Defect::kHoleTakesCommand, 3},
    {Defect::kPhase1TakesLowest, 12},
    {Defect::kPhase1ForgetsOwn, 13},
    {Defect::kFragmentOfAnyValue, 20},
    {Defect::kPulledTakenAsDecided, 6},
    {Defect::kCommandOvertakes, 11},
    {Defect::kStaleExecuted, 3},
    {Defect::kExpiryIgnoresActivity, 4},
    {Defect::kReadAnsweredUnordered, 3},
    {Defect::kReplyPartsMixed, 3},
    {Defect::kRefusalBelieved, 3},
    {Defect::kAmnesiacVotes, 1},
    {Defect::kProposesPastChange, 1},
    {Defect::kOtherEpochVotes, 1},
    {Defect::kUnsettledVotes, 1},
    {Defect::kChangeKeepsBallot, 2},
    {Defect::kConfigurationNotKept, 3},
    {Defect::kTrailingOutrun, 54},
    {Defect::kVoteBeforeWrite, 1},
    {Defect::kPromiseNotKept, 1},
    {Defect::kLogChecksumIgnored, 2},
    {Defect::kLogCutAtDamage, 5},
    {Defect::kLaterWriteVouches, 1},
    {Defect::kDiskErrorIgnored, 1},
    {Defect::kDamageDenied, 2},
    {Defect::kSessionsNotCopied, 3},
    {Defect::kImageTorn, 10},
    {Defect::kImageOffByOne, 6},
    {Defect::kHalfImageInstalled, 57},
    {Defect::kTagIgnored, 9},
    {Defect::kDestinationIgnored, 9},
    {Defect::kReplayAccepted, 9},
    {Defect::kRestartReopensWindow, 9},
    {Defect::kWireVersionIgnored, 3},
    {Defect::kRemovedVotes, 5},
    {Defect::kHalfEnough, 7},
    {Defect::kCommandBeforePieces, 3},
    {Defect::kLongCommandLeft, 20},
    {Defect::kOwnerMovedEarly, 1},
    {Defect::kRunLeftOut, 1},
    {Defect::kGraphEdgeForgotten, 10},
    {Defect::kRendezvousNotAwaited, 8},
    {Defect::kRoomNotGivenBack, 1},
    {Defect::kMergedSegmentLeft, 10},
    {Defect::kPackedRefusedIfBusy, 6},
    {Defect::kFloorOfHighest, 162},
    {Defect::kIndexOfMinority, 30},
    {Defect::kIndexBeforeRead, 5},
    {Defect::kIndexIgnoresBallots, 30},
    {Defect::kIndexIgnoresRecovery, 34},
    {Defect::kIndexWithoutQuorum, 30},
    {Defect::kReadBeforeIndex, 6},
    {Defect::kStaleForgetsSeen, 14},
    {Defect::kMergeOfTwoInstances, 51},
    {Defect::kRangeHeldTwice, 7},
    {Defect::kRangeHeldByNobody, 7},
    {Defect::kOldAnswerDivided, 36},
    {Defect::kActivityOfOnePartition, 21},
    {Defect::kTrimNotKept, 3},
    {Defect::kAheadOfLogsAccepted, 51},
    {Defect::kOrderHashIgnored, 83},
    {Defect::kOrderHashNotLogged, 3},
    {Defect::kAnchorIgnored, 3},
    {Defect::kDisputedReplicaAnswers, 63},
    {Defect::kCopiedLogVotes, 14},
    {Defect::kCopyForgetsPromise, 126},
    {Defect::kOutvotedReplicaAnswers, 23},
    {Defect::kCorruptReplicaAnswers, 7},
    {Defect::kFallbackMixesRoots, 22},
    {Defect::kLocalLimitUsed, 62},
    {Defect::kMeetingSkipped, 1},
    {Defect::kOutputsMisordered, 119},
    {Defect::kReplyBeforeDecision, 1},
    {Defect::kInverseMissed, 1},
    {Defect::kInversesMisordered, 1},
    {Defect::kSpeculationCopied, 3},
    {Defect::kGrowthNotCharged, 3},
    {Defect::kCrossClassCommandInTail, 3},
    {Defect::kCutBeforeAllSealed, 10},
    {Defect::kEffectsReplayedEarly, 3},
    {Defect::kRefusedWriteReplayed, 14},
    {Defect::kDependencyIgnored, 8},
    {Defect::kDroppedClassStaysStored, 105},
    {Defect::kMergeLeavesLearnerNarrow, 151},
    {Defect::kMergeForgetsSessions, 38},
    {Defect::kMergeForgetsAnswers, 260},
    {Defect::kOneGroupAnswersForAll, 7},
    {Defect::kGroupsAnswerOutOfOrder, 39},
    {Defect::kForeignReadsDisplaced, 202},
    {Defect::kTransactionCrossesBorder, 162},
    {Defect::kFenceNotStored, 11},
    {Defect::kMovedKeysNotStored, 11},
    {Defect::kGiverGoesOn, 58},
    {Defect::kMergedClassNotStored, 35},
    {Defect::kAnswerNotInTail, 40},
    {Defect::kAnswersNotInImage, 40},
    {Defect::kWaitingCommandOvertaken, 28},
    {Defect::kUpgradeUnasked, 12},
    {Defect::kTailAtLatestLevel, 139},
    {Defect::kHeadBeforeData, 19},
    {Defect::kSpaceReusedEarly, 104},
    {Defect::kMovedElementStays, 13},
    {Defect::kErasureNotJournaled, 40},
    {Defect::kPageNotProtected, 40},
    {Defect::kCollectionNotUndone, 19},
    {Defect::kRemovalNotUndone, 71},
    {Defect::kEscapeNotRolledBack, 19},
    {Defect::kHubReadTooEarly, 2},
    {Defect::kDelEventMissing, 1},
    {Defect::kExpiredEventMissing, 1},
    {Defect::kExpiredFieldRead, 1},
    {Defect::kLastingKeyEvicted, 1},
    {Defect::kChangedVictimEvicted, 1},
    {Defect::kOverdraftNotRepaid, 1},
    {Defect::kMajorityFounds, 1},
    {Defect::kWipedFounderVotes, 27},
    {Defect::kFoundingIgnored, 1},
    {Defect::kOldFoundingValid, 1},
    {Defect::kReplacedUnasked, 6},
    {Defect::kOneServerTellsTime, 1},
    {Defect::kLagTakenForDowntime, 30},
    {Defect::kLaggardCoordinates, 40},
    {Defect::kDeafCoordinatorStays, 7},
    {Defect::kTimeoutsIgnoreDisks, 11},
    {Defect::kLostReadRepeated, 5},
    {Defect::kSessionReadsReordered, 1},
    {Defect::kReadPassesTimeout, 19},
    {Defect::kSentCommandRefused, 1},
    {Defect::kReadSeesSpeculation, 24},
    {Defect::kLeaseCountedFromGrant, 5},
    {Defect::kRestartForgetsLease, 2},
    {Defect::kLeaseIgnoresPause, 5},
    {Defect::kLateGrantRevivesLease, 4},
    {Defect::kRequestNeverExpires, 29},
    {Defect::kOldLevelServed, 1},
    {Defect::kEarlierHolderWrites, 1},
    {Defect::kNamedSessionSkips, 2},
    {Defect::kRefusedOrderCounts, 8},
    {Defect::kEarlierFollowerReads, 1},
    {Defect::kWriteWithoutCredit, 76},
};

/// Some defects cause an outage only while a fault lasts, which takes the liveness mode.
RunOptions run_for(Defect defect, std::uint64_t seed) {
  return {.seed = seed,
          .liveness = defect == Defect::kLaggardCoordinates ||
                      defect == Defect::kDeafCoordinatorStays ||
                      defect == Defect::kTimeoutsIgnoreDisks,
          .founding = defect == Defect::kMajorityFounds || defect == Defect::kWipedFounderVotes ||
                      defect == Defect::kFoundingIgnored || defect == Defect::kOldFoundingValid ||
                      defect == Defect::kReplacedUnasked,
          .clocks = defect == Defect::kOneServerTellsTime || defect == Defect::kLagTakenForDowntime,
          .leases =
              defect >= Defect::kLeaseCountedFromGrant && defect <= Defect::kLateGrantRevivesLease,
          .everything = defect >= Defect::kHubReadTooEarly && defect <= Defect::kOverdraftNotRepaid,
          .tags = defect == Defect::kFenceNotStored || defect == Defect::kMovedKeysNotStored,
          .gateways =
              defect >= Defect::kEarlierHolderWrites && defect <= Defect::kEarlierFollowerReads};
}

void print(Defect defect, std::uint64_t seed, const std::string& how) {
  std::printf("%-30s seed %-4llu %s\n", kDefectNames[static_cast<std::size_t>(defect)],
              static_cast<unsigned long long>(seed), how.substr(0, 150).c_str());
  std::fflush(stdout);
}

/// The processor time of all runs so far. It shows which recorded seeds are worth replacing.
double seconds_of_runs() {
  tms used{};
  times(&used);
  return static_cast<double>(used.tms_cutime + used.tms_cstime) /
         static_cast<double>(sysconf(_SC_CLK_TCK));
}

/// What runs without a defect did: many defects share a seed.
class CleanRuns {
 public:
  const std::string& outcome(const RunOptions& options) {
    const auto [at, fresh] = outcomes_.try_emplace(replay_command(options));
    if (fresh) at->second = run_in_child(options).failure;
    return at->second;
  }

 private:
  std::map<std::string, std::string> outcomes_;  // by command
};

/// Found by this run, and only because of the defect.
bool finds(const RunOptions& options, Defect defect, CleanRuns& clean, std::string& how) {
  how = run_in_child(options, defect).failure;
  if (how.empty()) return false;
  const std::string& without = clean.outcome(options);
  if (!without.empty()) {
    std::printf("%s fails without a defect: %s\n", replay_command(options).c_str(),
                without.substr(0, 150).c_str());
  }
  return without.empty();
}

/// The first neighbour of `run` that finds the defect too, into `run`; false if none does.
bool find_neighbour(RunOptions& run, Defect defect, CleanRuns& clean, std::string& how) {
  for (run.schedule = 1; run.schedule <= kNeighbours; ++run.schedule) {
    if (finds(run, defect, clean, how)) return true;
  }
  return false;
}

bool has_engine(const ClusterPlan& plan, const std::function<bool(const EnginePlan&)>& wanted) {
  return std::ranges::any_of(std::span(plan.engines).first(plan.learners.size()), wanted);
}

bool speculates_writes(const ClusterPlan& plan) {
  return has_engine(plan, [](const EnginePlan& engine) {
    return engine.speculate == statemachine::Speculate::kEverything;
  });
}

/// In the papers' modes the first worker only schedules, so two others are needed for a race.
bool schedules_by(const ClusterPlan& plan, const char* mode) {
  return has_engine(plan, [mode](const EnginePlan& engine) {
    return engine.execution == mode && engine.workers > 2;
  });
}

/// True for a defect that is not in recovery.
bool may_show_in_recovery(Defect defect, const ClusterPlan& plan) {
  switch (defect) {
    case Defect::kLogChecksumIgnored:
    case Defect::kLogCutAtDamage:
    case Defect::kDamageDenied:
      return plan.durable;
    case Defect::kSessionsNotCopied:
    case Defect::kImageTorn:
    case Defect::kCrossClassCommandInTail:
    case Defect::kAnswerNotInTail:
    case Defect::kAnswersNotInImage:
    case Defect::kCutBeforeAllSealed:
    case Defect::kEffectsReplayedEarly:
    case Defect::kWaitingCommandOvertaken:
    case Defect::kWaitingWriteNotInTail:
    case Defect::kHeadBeforeData:
    case Defect::kSpaceReusedEarly:
      return plan.checkpoints;
    case Defect::kRefusedWriteReplayed:
      return plan.checkpoints && plan.crowded && !plan.partitioned() && !plan.divided();
    case Defect::kDependencyIgnored:
      return plan.checkpoints && has_engine(plan, [](const EnginePlan& engine) {
               return engine.recovery == "speedy" || engine.recovery == "ondemand";
             });
    case Defect::kErasureNotJournaled:
    case Defect::kPageNotProtected:
      return plan.checkpoints && plan.has_redis;
    case Defect::kOldLevelServed:
      return plan.founding_level < consensus::kOldestServedLevel;
    case Defect::kUpgradeUnasked:
      return plan.has_next_release() && !plan.is_founded_upgraded;
    case Defect::kTailAtLatestLevel:
      return plan.checkpoints && plan.has_next_release() && !plan.is_founded_upgraded;
    case Defect::kDroppedClassStaysStored:
      return plan.checkpoints && plan.moves_at != 0;
    case Defect::kMergeLeavesLearnerNarrow:
    case Defect::kMergeForgetsSessions:
    case Defect::kMergeForgetsAnswers:
    case Defect::kGiverGoesOn:
      return plan.merges_at != 0;
    case Defect::kRequestNeverExpires:
      return has_abandoned_merge(plan);
    case Defect::kMergedClassNotStored:
      return plan.checkpoints && plan.merges_at != 0;
    case Defect::kImageOffByOne:
      return !plan.partitioned() && plan.learners.size() > 2;
    case Defect::kHalfImageInstalled:
      return plan.faulty_checkpoints;
    default:
      return true;
  }
}

bool may_show_in_groups(Defect defect, const ClusterPlan& plan) {
  switch (defect) {
    case Defect::kWriteWithoutCredit:
      return (plan.partitioned() || plan.divided()) &&
             consensus::Rules{plan.founding_level}.has_shared_credit();
    case Defect::kMergeOfTwoInstances:
    case Defect::kRangeHeldTwice:
    case Defect::kRangeHeldByNobody:
    case Defect::kOneGroupAnswersForAll:
    case Defect::kActivityOfOnePartition:
      return plan.divided();
    case Defect::kTransactionCrossesBorder:
      return plan.has_slices && plan.crowded && plan.merges_at == 0;
    case Defect::kGroupsAnswerOutOfOrder:
    case Defect::kForeignReadsDisplaced:
      return plan.divided() && plan.has_ordered_streams;
    case Defect::kOldAnswerDivided:
      return plan.moves_at != 0;
    default:
      return true;
  }
}

/// The incident that a seed must stage for the defect to show, if it needs one.
std::optional<Incident> incident_for(Defect defect) {
  switch (defect) {
    case Defect::kAheadOfLogsAccepted:
    case Defect::kAnchorIgnored:
    case Defect::kOrderHashIgnored:
    case Defect::kOrderHashNotLogged:
      return Incident::kRestore;
    case Defect::kCopiedLogVotes:
    case Defect::kCopyForgetsPromise:
      return Incident::kOldCopy;
    case Defect::kFallbackMixesRoots:
      return Incident::kDamage;
    case Defect::kDisputedReplicaAnswers:
    case Defect::kOutvotedReplicaAnswers:
    case Defect::kCorruptReplicaAnswers:
      return Incident::kDivergence;
    default:
      return std::nullopt;
  }
}

/// Whether the seed's cluster uses the feature that the defect is in. No other is worth a run.
bool may_show(Defect defect, std::uint64_t seed) {
  Rng rng(seed);
  const RunOptions run = run_for(defect, seed);
  if (run.tags || run.gateways) return run.gateways || draw_tags_plan(rng).checkpoints;
  if (const auto incident = incident_for(defect)) return incident_of(seed) == *incident;
  switch (const ClusterPlan plan = draw_plan(rng); defect) {
    case Defect::kSkipUndecidedMask:
      return plan.partitioned();
    case Defect::kSessionReadsReordered:
      return plan.has_default_clients && !plan.has_ordered_streams;
    case Defect::kReadPassesTimeout:
      return plan.has_default_clients || plan.has_ordered_streams;
    case Defect::kReplyBeforeDecision:
    case Defect::kInverseMissed:
    case Defect::kInversesMisordered:
      return speculates_writes(plan);
    case Defect::kCollectionNotUndone:
    case Defect::kRemovalNotUndone:
      return speculates_writes(plan) && plan.has_redis;
    case Defect::kEscapeNotRolledBack:
      return plan.has_redis && schedules_by(plan, "ranges");
    case Defect::kOutputsMisordered:
      return plan.has_events();
    case Defect::kMovedElementStays:
      return plan.has_redis && !plan.redis_fills_store();
    case Defect::kSpeculationCopied:
      return speculates_writes(plan) && plan.checkpoints && !plan.divided();
    case Defect::kGrowthNotCharged:
      return plan.crowded && !plan.partitioned() && !plan.divided();
    case Defect::kLocalLimitUsed:
      return plan.limits_differ;
    case Defect::kTrailingOutrun:
      return !plan.durable;
    case Defect::kGraphEdgeForgotten:
      return schedules_by(plan, "graph");
    case Defect::kRendezvousNotAwaited:
      return schedules_by(plan, "bitmap");
    case Defect::kLostReadRepeated:
      return plan.has_ordered_streams;
    case Defect::kReadSeesSpeculation:
      return plan.has_ordered_streams && plan.durable;
    case Defect::kStaleForgetsSeen:
      return plan.stale_ppm != 0;
    case Defect::kCommandBeforePieces:
    case Defect::kLongCommandLeft:
      return plan.long_ppm != 0;
    case Defect::kFloorOfHighest:
      return plan.checkpoints;
    case Defect::kIndexOfMinority:
    case Defect::kIndexIgnoresBallots:
    case Defect::kIndexIgnoresRecovery:
    case Defect::kIndexWithoutQuorum:
      return plan.strands_replicas;
    case Defect::kIndexBeforeRead:
    case Defect::kReadBeforeIndex:
      return plan.reads == statemachine::Reads::kIndex;
    default:
      return may_show_in_groups(defect, plan) && may_show_in_recovery(defect, plan);
  }
}

/// The first seed that finds the defect, and has a neighbour that does; 0 if there is none.
std::uint64_t search(Defect defect, std::uint64_t seeds_max, CleanRuns& clean, std::string& how) {
  for (std::uint64_t seed = 1, tried = 0; tried < seeds_max; ++seed) {
    if (!may_show(defect, seed)) continue;
    ++tried;
    RunOptions run = run_for(defect, seed);
    std::string again;
    if (finds(run, defect, clean, how) && find_neighbour(run, defect, clean, again)) return seed;
  }
  return 0;
}

/// Whatever moves a message moves what a seed comes to, so a recorded seed only says where to look
/// first.
bool replay_one(const Found& one, CleanRuns& clean) {
  std::string how;
  std::string again;
  RunOptions run = run_for(one.defect, one.seed);
  if (finds(run, one.defect, clean, how) && find_neighbour(run, one.defect, clean, again)) {
    print(one.defect, one.seed, how);
    std::printf("%-30s neighbour %llu %s\n", "", static_cast<unsigned long long>(run.schedule),
                again.substr(0, 150).c_str());
    return true;
  }
  const std::uint64_t seed = search(one.defect, kSearchedAgain, clean, how);
  print(one.defect, seed == 0 ? one.seed : seed, seed == 0 ? "NOT FOUND" : how);
  if (seed != 0) {
    std::printf("%-30s no longer seed %llu: record this one in tests/sim/planted.cc\n", "",
                static_cast<unsigned long long>(one.seed));
  }
  std::fflush(stdout);
  return seed != 0;
}

}  // namespace

bool is_planted(const std::string& name) {
  return std::find(kDefectNames.begin() + 1, kDefectNames.end(), name) != kDefectNames.end();
}

std::string planted_names() {
  std::string names;
  for (std::size_t i = 1; i < kDefects; ++i)
    names += (i == 1 ? "" : ", ") + std::string(kDefectNames[i]);
  return names;
}

bool find_planted(const char* only, std::uint64_t seeds_max) {
  std::uint32_t wanted = 0;
  std::uint32_t found = 0;
  for (std::size_t i = 1; i < kDefects; ++i) {
    const auto defect = static_cast<Defect>(i);
    if (only == nullptr ? defect == kFoundByScenario : std::strcmp(only, kDefectNames[i]) != 0) {
      continue;
    }
    ++wanted;
    CleanRuns clean;
    std::string how;
    const std::uint64_t seed = search(defect, seeds_max, clean, how);
    found += seed != 0;
    print(defect, seed == 0 ? seeds_max : seed, seed == 0 ? "NOT FOUND" : how);
  }
  std::printf("%u of %u planted defects found within %llu seeds each\n", found, wanted,
              static_cast<unsigned long long>(seeds_max));
  return wanted != 0 && found == wanted;
}

bool replay_planted(std::uint64_t part, std::uint64_t parts) {
  bool good = true;
  CleanRuns clean;
  for (const Found& one : kRecorded) {
    // By seed, so that no two parts make the same run without a defect.
    if (one.seed % parts != part % parts) continue;
    const double before = seconds_of_runs();
    good &= replay_one(one, clean);
    std::printf("%-30s %.1f s of processor time\n", "", seconds_of_runs() - before);
  }
  // A defect without a recorded seed is one that nobody has shown to be found.
  for (std::size_t i = 1; i < kDefects; ++i) {
    if (static_cast<Defect>(i) == kFoundByScenario) continue;
    const bool recorded =
        std::any_of(std::begin(kRecorded), std::end(kRecorded),
                    [&](const Found& one) { return static_cast<std::size_t>(one.defect) == i; });
    if (!recorded) std::printf("%-30s has no recorded seed\n", kDefectNames[i]);
    good &= recorded;
  }
  return good;
}

}  // namespace annulus::sim
