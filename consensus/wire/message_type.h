// The number of every message, with its sender and its receiver.
#pragma once

#include <cstdint>

namespace annulus::consensus {

/// Values are never reused.
enum class MessageType : std::uint8_t {
  kSubmit = 1,          // proposer -> coordinator: one fragment of a value
  kSubmitAck = 2,       // coordinator -> proposer: what arrived, and how far the proposer may go
  kPhase1A = 3,         // coordinator -> acceptors
  kPhase1B = 4,         // acceptor -> coordinator
  kPhase2A = 5,         // coordinator -> acceptors and learners: one fragment of a proposal
  kPhase2B = 6,         // acceptor -> next in ring, or spare -> coordinator
  kDecision = 7,        // coordinator -> acceptors and learners
  kReject = 8,          // acceptor -> coordinator: it promised a higher ballot, or its log is full
  kPull = 9,            // anyone -> acceptor: send again
  kValue = 10,          // acceptor -> whoever pulled: one fragment of an accepted value
  kTrimmed = 11,        // acceptor -> whoever pulled: below the retained log
  kLearnerStatus = 12,  // learner -> its preferential acceptor and the coordinator
  kReply = 13,          // replica -> proposer: replies to the commands of one value
  kQuery = 14,          // proposer -> replica: answer this value's commands if you executed them
  kPreVote = 15,        // acceptor -> acceptors: do you miss the coordinator, too?
  kPreVoteAnswer = 16,  // and back
  kConfiguration = 17,  // anyone -> anyone of an older epoch: the members (membership.h)
  kJoin = 18,           // a node without identity -> acceptors: admit me
  kChange = 19,         // acceptor -> coordinator: what an operator asks for
  kStateAsk = 20,       // replica -> replica: do you have a root to read?
  kStateManifest = 21,  // and back: what there is
  kStatePull = 22,      // replica -> replica: some bytes of your store
  kStateChunk = 23,     // and back: one chunk of them
  // Understood by every wire version, if only by their type: see Greeting.
  kGreeting = 24,        // node -> acceptors: who I am; who are you?
  kGreetingAnswer = 25,  // and back; or instead of taking a frame of another version or cluster
  kHeld = 26,            // replica -> acceptors: what it has on its disk
  kHold = 27,            // acceptor -> replica: have more there, for my log fills
  kRead = 28,            // client -> replica: one fragment of commands that only read: a Query
  kIndexAsk = 29,        // replica -> acceptors: how far have you accepted?
  kIndexAnswer = 30,     // and back
  kStaleRead = 31,       // client -> replica: like kRead, but the answer may be stale
  kStaleReply = 32,      // and back: like kReply, as of a given instance
  // 33 to 35 are retired.
  kSubmitProbe = 36,      // proposer -> acceptors: who coordinates, and which values has it got?
  kHistoryAsk = 37,       // node -> acceptors: is your order the same as mine? (check_messages.h)
  kHistoryAnswer = 38,    // and back
  kStateHash = 39,        // replica -> replicas: the hash of my state at an instance
  kSupportAsk = 40,       // coordinator -> members: which versions can you run? (support_poll.h)
  kSupportAnswer = 41,    // and back
  kListen = 42,           // client -> replicas: tell me of these topics (hint_messages.h)
  kHints = 43,            // and back: these may have changed
  kReplyPull = 44,        // client -> replica: send chunks of a long reply (long_reply_messages.h)
  kReplyChunk = 45,       // and back
  kQueryDone = 46,        // replica -> proposer: I have dealt with your query
  kClockAsk = 47,         // client -> acceptors: what time is it? (clock_messages.h)
  kClockAnswer = 48,      // and back
  kLeaseAsk = 49,         // coordinator -> acceptors: grant a read lease (lease_messages.h)
  kLeaseAnswer = 50,      // and back
  kSuccessorAsk = 51,     // coordinator -> acceptors: can you take over? (handover_messages.h)
  kSuccessorAnswer = 52,  // and back
  kBackupAsk = 53,        // continuous backup -> acceptors: what is decided? (backup_messages.h)
  kBackupAnswer = 54,     // and back
  kSurvivor = 55,         // tool -> replicas: this one's state counts (check_messages.h)
  kBusyAsk = 56,          // client -> replica: how long is your backlog? (busy_messages.h)
  kBusyAnswer = 57,       // and back
  kClientReport = 58,     // client -> replicas: my latencies and timeouts (trace_messages.h)
  kTrace = 59,            // client -> members in turn: where did this batch spend its time?
  kFollow = 60,           // standby -> acceptors: what is decided? (standby_messages.h)
  kFollowAnswer = 61,     // and back
  kStandbyValue = 62,     // acceptor -> standby: one fragment of a decided value
  // No member of the cluster takes the types from here on up to 198.
  kBeacon = 128,             // client -> clients: bytes that only a ClientRole understands
  kTestLevelDecision = 199,  // a Decision while kTestLevel is active (test_level.h)
};
constexpr std::uint8_t kMessageTypeLast = 62;

}  // namespace annulus::consensus
