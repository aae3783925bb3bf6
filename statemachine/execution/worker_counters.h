// What a replica's execution engine counts. It is exported as the group "worker".
#pragma once

#include <cstdint>

#include "dataplane/counters.h"

namespace annulus::statemachine {

enum class WorkerCounter : std::uint8_t {
  // Each worker counts these for itself.
  kExecuted,      // commands that services executed; a divided one counts once for each part
  kRuns,          // calls of a service
  kReadsSkipped,  // because another replica answers them
  kAtomicGroups,
  kMalformedCommands,  // unknown service or command, a read that writes, or a wrong index entry
  kReplyStreams,
  kReplyFrames,
  kLocalReplyStreams,  // given straight to a client of the same process
  kReplyRingFull,      // turns that ended because the ring for replies was full
  kReplyDropNoBuffer,  // replies that their client has to ask for again
  kRepliesOffered,     // long replies, which their clients fetch
  kAnswersDropped,     // long answers that were not cached, for lack of session memory
  kEarly,              // commands executed before they were decided
  kAnsweredEarly,      // those of them that were then decided as they had been executed
  kRolledBack,         // writes that were undone

  // The sequencer counts the others.
  kValues,    // executed
  kCommands,  // in those values
  kRaced,     // batches whose short answers were sent although another replica was named
  kRouted,    // commands whose class the sequencer had to find, because no index declared it
  kMeetings,  // commands for which several workers wait for each other
  kDivided,   // commands of which several workers each execute a part
  kRepeated,  // writes that had been executed before
  kTooEarly,  // commands that came before an earlier write of their session
  kRefusedStale,
  kRefusedBeyondWindow,
  kRefusedNoSession,
  kDropMalformedValue,  // executed as a no-op
  kPacked,              // batches that came compressed
  kRefusedPacked,       // those that could not be unpacked
  kSessionsOpened,
  kSessionsRefused,
  kSessionsClosed,
  kSessionsExpired,
  kExpiryProposals,
  kAnswerBytes,  // the memory that cached answers take now
  kQueries,
  kQueriesAnswered,
  kQueriesUnanswered,  // nothing was known of their commands
  kReads,              // commands that were answered without a place in the order
  kReadsBypassing,     // those of them that passed speculated writes without a rollback
  kStateHashes,
  kStatesCopied,     // images of whole services
  kStatesInstalled,  // loads that were completed
  kSavesGivenUp,     // images of whole services that could not be made
  kUnsavedServices,  // a bit for each service whose last image could not be made
  kPieces,           // of long commands
  kLongCommands,     // executed
  kSections,         // batches that several workers shared
  kSectionRuns,      // what workers were given of them: batches, or in the mode `graph` commands
  kExclusive,        // batches that one worker executed alone, such as close to the memory limit
  kGuessed,          // commands that were published with a guessed route, such as scripts
  kEscaped,          // those that left it, and were executed again while all workers waited
  kAllWaited,        // commands for which all of several workers waited
  kAllWaitedNanos,   // the time that those took
  kAwaited,          // times that the sequencer waited until all workers were idle
  kOwnersMoved,      // times that key classes changed owners
  kAgain,            // commands that were replayed on a checkpoint of an earlier release
  kDivisions,        // times that partitions were divided, or groups of replicas merged
  kCannotMerge,      // 1: a divided service is stored as one unit
  kPartitionsHeld,   // a bit for each; 0 if the state is not divided
  kFeatureLevel,     // at which commands are executed now

  kClassesMissing,      // units that are still to be loaded
  kCommandsWaiting,     // for those
  kRunBeforeTail,       // commands that the dependency log has let run early
  kRunWhileLoading,     // commands that were ordered during a load, and executed before its end
  kStoredWhileWaiting,  // writes that a cut has taken before their classes were loaded
  kRunOnPartialState,   // scripts that were executed during a load
  kCount,
};
constexpr auto kCountersOfEachWorker = static_cast<std::size_t>(WorkerCounter::kValues);

using WorkerCounters = dataplane::Counters<WorkerCounter>;

}  // namespace annulus::statemachine
