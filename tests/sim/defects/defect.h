// The bugs that the simulator plants in its copy of the product's sources; README.md says how. It
// switches on at most one at a time, to prove that its checkers find it (tests/sim/planted.cc).
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <map>

namespace annulus {

/// Each breaks one rule of the protocol at one place. The comment says which.
enum class Defect : std::uint8_t {
  kNone,
  kLearnerTakesLatestValue,    // T6: delivers the newest value held, not the decided ballot's
  kAcceptorVotesWithoutValue,  // forwards a Phase 2B although a fragment of the value is missing
  kAcceptorForgetsPromise,     // accepts a Phase 2A below the promised ballot
  kQuorumOneTooFew,            // the coordinator decides with one vote less than a majority
  kBallotNotUnique,            // T2: two coordinators make the same ballot
  kDecisionAcrossBallots,      // the watermark of one ballot decides values of another
  kPhase1MinorityEnough,       // a new coordinator starts after a minority of promises
  kPhase1ForgetsAccepted,      // an acceptor promises without telling what it accepted
  kDuplicateExecuted,          // a retransmitted command is executed again
  kReplyBeforePrefix,          // delivers an instance although a lower one is missing
  kSkipUndecidedMask,          // skips by the mask of a Phase 2A that is not decided
  kReplicaSkipsWrite,          // under pressure a replica drops a delivered value
  kReadsInSessionTable,        // T10: read-only commands change replicated session state
  kFloorRaisedAtSubmission,    // T9: the client reports commands as answered when it sends them
  kCachedReplyOfNeighbour,     // a duplicate gets the cached reply of the session's last command
  kRepliesBySubstitute,        // the answer to a query is executed now, not looked up
  kChecksumIgnored,            // a frame with a wrong checksum is let through
  kHoleTakesCommand,           // T7: a hole below the top accepted instance is given to a client
  kPhase1TakesLowest,          // Phase 1 recovers the value of the lowest ballot
  kPhase1ForgetsOwn,           // a new coordinator leaves out what its own acceptor accepted
  kFragmentOfAnyValue,         // a fragment is taken from any value proposed at the instance
  kPulledTakenAsDecided,       // a learner takes a pulled value that is not known to be decided
  kCommandOvertakes,           // T9: a command is executed before an earlier one of its session
  kStaleExecuted,              // T9: a command below its session's floor is executed
  kExpiryIgnoresActivity,      // a session that was used since is expired
  kReadAnsweredUnordered,      // a query for a read is answered before the read is ordered
  kReplyPartsMixed,            // T8: frames of two replies to one value are put together
  kRefusalBelieved,            // a repeated command refused is reported as not executed
  kAmnesiacVotes,              // T5: an acceptor that lost its memory goes on as who it was
  kProposesPastChange,         // T5b: proposes past a change of members that is not decided
  kOtherEpochVotes,            // T5b: votes, promises count from nodes of another configuration
  kUnsettledVotes,             // T5b: takes part before it holds what was decided earlier
  kChangeKeepsBallot,          // T5b: goes on under new members without Phase 1 among them
  kConfigurationNotKept,       // T5b: acts under a configuration that its log does not have
  kTrailingOutrun,             // a slow learner is not waited for before the acceptors forget
  kVoteBeforeWrite,            // T5: a vote is cast before the log has what was voted for
  kPromiseNotKept,             // T5: a promise is told without being given to the log
  kLogChecksumIgnored,         // a torn block of the log is taken for whole
  kLogCutAtDamage,             // a log is cut at a damaged block below its tail
  kLaterWriteVouches,          // a write that is done stands for those begun before it
  kDiskErrorIgnored,           // an acceptor whose write failed goes on
  kDamageDenied,               // a promise does not tell what a damaged log may have lost
  kSessionsNotCopied,          // T9: state transfer leaves the session table behind
  kImageTorn,                  // T13: a segment changes before it is copied for its image
  kImageOffByOne,              // a peer's root is taken to contain the instance after its own
  kHalfImageInstalled,         // what a loader has read is used although its checksum is wrong
  kTagIgnored,                 // a datagram with a wrong authentication tag is accepted
  kDestinationIgnored,         // a datagram that was sealed for another receiver is accepted
  kReplayAccepted,             // a datagram is accepted although the replay window has it
  kRestartReopensWindow,       // a new receiver accepts what a sender sealed before it started
  kWireVersionIgnored,         // a frame of another wire version is acted on
  kRemovedVotes,               // T5b: an acceptor that was taken out goes on at its former place
  kHalfEnough,                 // T5b: half of an even number of acceptors decides
  kCommandBeforePieces,        // a long command is sent before its pieces were kept
  kLongCommandLeft,            // the body of a long command is kept after it was executed
  kOwnerMovedEarly,            // a key class changes hands before its last owner is done with it
  kRunLeftOut,                 // a worker answers commands it was handed without executing them
  kGraphEdgeForgotten,         // a command does not wait for conflicting ones of earlier sections
  kRendezvousNotAwaited,       // one of several workers executes a batch before all came to it
  kRoomNotGivenBack,           // what a removed entry weighed counts towards the limit for ever
  kMergedSegmentLeft,          // a segment stays after another one took over its entries
  kPackedRefusedIfBusy,        // under pressure a replica refuses a compressed batch
  kFloorOfHighest,             // acceptors give up what only one replica of several has on disk
  kIndexOfMinority,            // T20: a read goes by what one acceptor says
  kIndexBeforeRead,            // T20: a read goes by what was said before it came
  kReadBeforeIndex,            // T20: a read is executed before what lies below its index
  kStaleForgetsSeen,           // a stale read shows less than its stream has seen
  kMergeOfTwoInstances,        // answers of partitions as of different instances make up one
  kRangeHeldTwice,             // a replica goes on holding what has moved to others
  kRangeHeldByNobody,          // it lets go of more than that
  kOldAnswerDivided,           // an answer of before a move passes for one of each side
  kActivityOfOnePartition,     // a write that one partition admits keeps a session alive there
  kTrimNotKept,                // a log does not say which instances it has given up
  kAheadOfLogsAccepted,     // a node may hold instances that a majority of acceptors never accepted
  kOrderHashIgnored,        // a node may hold another order than the acceptors
  kOrderHashNotLogged,      // an acceptor forgets the running hash of the order when it restarts
  kAnchorIgnored,           // acceptors work together before they have compared their last values
  kDisputedReplicaAnswers,  // a replica goes on although it differs from its only peer
  kCopiedLogVotes,          // an acceptor votes at once with a copy of its log
  kCopyForgetsPromise,      // a copied log resumes with the promise that it had when it was taken
  kOutvotedReplicaAnswers,  // a replica goes on although the others agree on another state
  kCorruptReplicaAnswers,   // a replica goes on although its state does not match its own hash
  kLocalLimitUsed,          // a replica refuses writes by its own memory limit
  kMeetingSkipped,          // an owner goes on without waiting at a command that needs its classes
  kReplyBeforeDecision,     // a speculated command is answered before it is decided
  kInverseMissed,           // a rollback leaves out the oldest inverse of a batch
  kInversesMisordered,  // a rollback applies the inverses of a batch in the order of its commands
  kSpeculationCopied,   // a cut is made while speculated writes are under way
  kGrowthNotCharged,    // workers execute a batch unchecked although it may pass the memory limit
  kCrossClassCommandInTail,   // a tail gets a cross-class command instead of its effects
  kAnswerNotInTail,           // a tail lacks the answers that replaying it does not give
  kAnswersNotInImage,         // an image lacks the cached answers of its class
  kCutBeforeAllSealed,        // a cut is stored before all workers have passed it
  kEffectsReplayedEarly,      // replay moves the clock before earlier writes of the tail
  kRefusedWriteReplayed,      // a write that found no room is executed by the replay
  kWaitingCommandOvertaken,   // a command passes those that wait for its class
  kWaitingWriteNotInTail,     // a cut during a load leaves out the writes that wait
  kDependencyIgnored,         // a command runs before a tail that writes its key
  kDroppedClassStaysStored,   // the store keeps classes that have moved away
  kMergeLeavesLearnerNarrow,  // a taker passes over the givers' values that follow a merge
  kMergeForgetsSessions,      // a taker does not learn what the givers' sessions have executed
  kMergeForgetsAnswers,   // a merge loses the answers that are cached in the other group's classes
  kGiverGoesOn,           // a giver executes values that follow the merge
  kMergedClassNotStored,  // a taker writes no images of the classes that it has taken
  kUpgradeUnasked,        // the level is raised although a member does not support it
  kTailAtLatestLevel,     // writes of before an upgrade are replayed at the new level
  kHeadBeforeData,        // a root is written before all that it names is on disk
  kSpaceReusedEarly,      // blocks of the durable root are written over
  kMovedElementStays,     // LMOVE leaves the element in its source
  kErasureNotJournaled,   // the tail lacks what a command of several classes took from a collection
  kPageNotProtected,      // a page of a collection changes while an image of its class is written
  kCollectionNotUndone,   // a rollback takes back only the last change of a collection's items
  kRemovalNotUndone,      // a rollback does not bring back a string that was removed
  kLaggardCoordinates,  // a coordinator whose acceptor is far behind neither catches up nor yields
  kDeafCoordinatorStays,    // an idle coordinator does not notice that nobody answers
  kTimeoutsIgnoreDisks,     // coordinators and candidates get no time for slow disks
  kIndexIgnoresBallots,     // a coordinator's read index counts although a quorum has moved on
  kIndexIgnoresRecovery,    // a new coordinator's read index leaves out what Phase 1 recovered
  kIndexWithoutQuorum,      // a coordinator's read index counts without the answers of a quorum
  kLostReadRepeated,        // a read that lost its position is sent again after a later write
  kSessionReadsReordered,   // a client with the default options keeps no order of its reads
  kReadPassesTimeout,       // a read does not wait for the fence of a write that has timed out
  kSentCommandRefused,      // a write that has timed out on its way is said not to have been sent
  kReadSeesSpeculation,     // a read is served from a class that an undecided write has changed
  kFallbackMixesRoots,      // a recovery uses a class of another root without its missing commands
  kEscapeNotRolledBack,     // what followed a command that left its guessed classes stays executed
  kOutputsMisordered,       // the outputs of a batch are delivered by worker, not in its order
  kOneServerTellsTime,      // a client takes the time from the clocks of its own server
  kLagTakenForDowntime,     // a client that starts moves a provisional clock up to calendar time
  kHubReadTooEarly,         // a subscriber's read does not wait for the events of earlier writes
  kDelEventMissing,         // a collection that loses its last element raises no "del"
  kExpiredEventMissing,     // a write replaces an expired key without raising "expired"
  kExpiredFieldRead,        // a hash field is found until it is swept, although it has expired
  kLastingKeyEvicted,       // a volatile policy evicts a key that has no TTL
  kChangedVictimEvicted,    // a key is evicted although it has changed since the survey
  kOverdraftNotRepaid,      // nothing is evicted after a write that has passed the memory limit
  kMajorityFounds,          // a cluster is created when only a majority of its founders is empty
  kWipedFounderVotes,       // a founder that lost its disk is taken for a late one
  kFoundingIgnored,         // a node takes the frames of another founding of its cluster
  kOldFoundingValid,        // a client's sessions and positions count in a later founding too
  kReplacedUnasked,         // an empty acceptor's replacement is proposed while no majority runs
  kLeaseCountedFromGrant,   // a holder counts its lease from when the grant arrives
  kRestartForgetsLease,     // an acceptor that starts promises at once
  kLeaseIgnoresPause,       // a replica checks the lease against a time from before a pause
  kLateGrantRevivesLease,   // a grant that arrives after the release makes the lease valid again
  kOneGroupAnswersForAll,   // a client takes one group's part of an answer for the whole
  kGroupsAnswerOutOfOrder,  // a stream's read may show an older state than the read before it
  kForeignReadsDisplaced,   // only the reads of other groups leave their place beside a write
  kTransactionCrossesBorder,  // each group executes its part of a dependent transaction
  kFenceNotStored,            // a checkpoint omits a change of the tag rules that is under way
  kMovedKeysNotStored,        // tails go on across a change of the tag rules
  kRequestNeverExpires,       // a request for a merge waits after its operator has left
  kOldLevelServed,            // a coordinator orders commands before it has raised an old level
  kEarlierHolderWrites,       // the session that held a name stays open when another one opens it
  kNamedSessionSkips,         // a named session goes on behind a write that was given up
  kRefusedOrderCounts,        // a named session goes on behind a write that had no memory
  kEarlierFollowerReads,      // a follower reads on after its consumer was taken over
  kWriteWithoutCredit,  // a write to several groups is executed where it should wait for credit
  kCount,
};

constexpr std::array<const char*, static_cast<std::size_t>(Defect::kCount)> kDefectNames = {
    "none",
    "learner-takes-latest-value",
    "acceptor-votes-without-value",
    "acceptor-forgets-promise",
    "quorum-one-too-few",
    "ballot-not-unique",
    "decision-across-ballots",
    "phase1-minority-enough",
    "phase1-forgets-accepted",
    "duplicate-executed",
    "reply-before-prefix",
    "skip-undecided-mask",
    "replica-skips-write",
    "reads-in-session-table",
    "floor-raised-at-submission",
    "cached-reply-of-neighbour",
    "replies-by-substitute",
    "checksum-ignored",
    "hole-takes-command",
    "phase1-takes-lowest",
    "phase1-forgets-own",
    "fragment-of-any-value",
    "pulled-taken-as-decided",
    "command-overtakes",
    "stale-executed",
    "expiry-ignores-activity",
    "read-answered-unordered",
    "reply-parts-mixed",
    "refusal-believed",
    "amnesiac-votes",
    "proposes-past-change",
    "other-epoch-votes",
    "unsettled-votes",
    "change-keeps-ballot",
    "configuration-not-kept",
    "trailing-outrun",
    "vote-before-write",
    "promise-not-kept",
    "log-checksum-ignored",
    "log-cut-at-damage",
    "later-write-vouches",
    "disk-error-ignored",
    "damage-denied",
    "sessions-not-copied",
    "image-torn",
    "image-off-by-one",
    "half-image-installed",
    "tag-ignored",
    "destination-ignored",
    "replay-accepted",
    "restart-reopens-window",
    "wire-version-ignored",
    "removed-votes",
    "half-enough",
    "command-before-pieces",
    "long-command-left",
    "owner-moved-early",
    "run-left-out",
    "graph-edge-forgotten",
    "rendezvous-not-awaited",
    "room-not-given-back",
    "merged-segment-left",
    "packed-refused-if-busy",
    "floor-of-highest",
    "index-of-minority",
    "index-before-read",
    "read-before-index",
    "stale-forgets-seen",
    "merge-of-two-instances",
    "range-held-twice",
    "range-held-by-nobody",
    "old-answer-divided",
    "activity-of-one-partition",
    "trim-not-kept",
    "ahead-of-logs-accepted",
    "order-hash-ignored",
    "order-hash-not-logged",
    "anchor-ignored",
    "disputed-replica-answers",
    "copied-log-votes",
    "copy-forgets-promise",
    "outvoted-replica-answers",
    "corrupt-replica-answers",
    "local-limit-used",
    "meeting-skipped",
    "reply-before-decision",
    "inverse-missed",
    "inverses-misordered",
    "speculation-copied",
    "growth-not-charged",
    "cross-class-command-in-tail",
    "answer-not-in-tail",
    "answers-not-in-image",
    "cut-before-all-sealed",
    "effects-replayed-early",
    "refused-write-replayed",
    "waiting-command-overtaken",
    "waiting-write-not-in-tail",
    "dependency-ignored",
    "dropped-class-stays-stored",
    "merge-leaves-learner-narrow",
    "merge-forgets-sessions",
    "merge-forgets-answers",
    "giver-goes-on",
    "merged-class-not-stored",
    "upgrade-unasked",
    "tail-at-latest-level",
    "head-before-data",
    "space-reused-early",
    "moved-element-stays",
    "erasure-not-journaled",
    "page-not-protected",
    "collection-not-undone",
    "removal-not-undone",
    "laggard-coordinates",
    "deaf-coordinator-stays",
    "timeouts-ignore-disks",
    "index-ignores-ballots",
    "index-ignores-recovery",
    "index-without-quorum",
    "lost-read-repeated",
    "session-reads-reordered",
    "read-passes-timeout",
    "sent-command-refused",
    "read-sees-speculation",
    "fallback-mixes-roots",
    "escape-not-rolled-back",
    "outputs-misordered",
    "one-server-tells-time",
    "lag-taken-for-downtime",
    "hub-read-too-early",
    "del-event-missing",
    "expired-event-missing",
    "expired-field-read",
    "lasting-key-evicted",
    "changed-victim-evicted",
    "overdraft-not-repaid",
    "majority-founds",
    "wiped-founder-votes",
    "founding-ignored",
    "old-founding-valid",
    "replaced-unasked",
    "lease-counted-from-grant",
    "restart-forgets-lease",
    "lease-ignores-pause",
    "late-grant-revives-lease",
    "one-group-answers-for-all",
    "groups-answer-out-of-order",
    "foreign-reads-displaced",
    "transaction-crosses-border",
    "fence-not-stored",
    "moved-keys-not-stored",
    "request-never-expires",
    "old-level-served",
    "earlier-holder-writes",
    "named-session-skips",
    "refused-order-counts",
    "earlier-follower-reads",
    "write-without-credit",
};

/// A build with sanitizers runs the product's own objects, in which no defect can be switched on.
constexpr bool kHasPlantedDefects = ANNULUS_PLANTED;

/// Set by the simulator between runs; the simulator has one thread.
inline Defect planted_defect = Defect::kNone;

/// What some defects remember. A substitution may not add a field, because the rest of the
/// simulator sees the product's classes as they are.
namespace planted {
inline bool is_backlogged = false;  // The learner has no room for another delivery.
inline std::map<const void*, std::int64_t> lease_checked_at_us;
}  // namespace planted

#define DEFECT(id) (::annulus::planted_defect == ::annulus::Defect::id)

}  // namespace annulus
