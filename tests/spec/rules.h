// The rules that the steps of the order obey. A name begins with the rule's number in
// docs/internals/protocol.md, except for the two rules of Paxos itself. A search can drop one rule,
// to show that a guarantee depends on it.
#pragma once

#include <string_view>

namespace annulus::spec {

struct Rule {
  std::string_view name;
};

/// An acceptor accepts nothing below the ballot that it has promised.
inline constexpr Rule kKeepPromise{"paxos-promise"};
/// A coordinator proposes the value of the highest ballot that its Phase 1 has found.
inline constexpr Rule kHighestValue{"paxos-value"};
/// A ballot is used for one Phase 1.
inline constexpr Rule kBallotOnce{"T2"};
/// An acceptor syncs its promise before it answers or votes.
inline constexpr Rule kSyncFirst{"T5-sync"};
/// An acceptor that has lost its log never uses its identity again.
inline constexpr Rule kNewIdentity{"T5-identity"};
/// A coordinator proposes nothing after a change of members.
inline constexpr Rule kStopAtChange{"T5b-stop"};
/// An acceptor takes part only in the ballots of its own configuration.
inline constexpr Rule kSameMembers{"T5b-epoch"};
/// An acceptor takes part only once it has all that earlier members have decided.
inline constexpr Rule kSettleFirst{"T5b-settled"};
/// A decision makes only those values chosen that were accepted at its ballot.
inline constexpr Rule kLearnByBallot{"T6"};
/// A new value never fills a gap below a value that Phase 1 has found.
inline constexpr Rule kGapsGetNoops{"T7"};
/// An acceptor never reports an instance as empty that it has trimmed or lost.
inline constexpr Rule kAdmitLoss{"T15"};
/// A read uses only the answers to questions that were sent after it arrived.
inline constexpr Rule kAskAfterRead{"T20-after"};
/// A read's index covers what a whole quorum has accepted.
inline constexpr Rule kQuorumCovers{"T20-quorum"};
/// An acceptor answers no read while it holds a change of members that it has not adopted.
inline constexpr Rule kSilentInChange{"T20-change"};
/// An acceptor answers no read while damage may have cost it an accept.
inline constexpr Rule kSilentIfDamaged{"T20-damage"};
/// An acceptor trims only what the replicas have in their checkpoints.
inline constexpr Rule kCheckpointFirst{"T22"};
/// A coordinator's index covers what its Phase 1 has found.
inline constexpr Rule kIndexCoversFound{"T25-recovered"};
/// A coordinator's index counts only if a quorum has promised no higher ballot.
inline constexpr Rule kQuorumConfirms{"T25-quorum"};
/// Only a coordinator concludes from votes that a value is decided.
inline constexpr Rule kCoordinatorDecides{"T26"};
/// A copied log takes part in nothing until it resumes.
inline constexpr Rule kCopyWaits{"T30-wait"};
/// A copy resumes only after every member has answered.
inline constexpr Rule kCopyHearsAll{"T30-all"};
/// A copy relies on the others only once they store what their coordinator had found or proposed.
inline constexpr Rule kOthersStore{"T30-stored"};
/// A copy relies on what a member stores only if that member had already synced its promise.
inline constexpr Rule kPromiseBeforeStore{"T30-earlier"};
/// A copy relies on a member's promise only if it was named again after the values were stored.
inline constexpr Rule kPromiseAfterStore{"T30-later"};
/// A copy asks the coordinator again once a member returns, which may have been a copy too.
inline constexpr Rule kLaterTarget{"T30-again"};
/// If a majority needs copies, the newest ones resume.
inline constexpr Rule kNewestCopies{"T30-newest"};
/// A copy first promises the highest ballot that any member has named.
inline constexpr Rule kCopyPromises{"T30-promise"};

}  // namespace annulus::spec
