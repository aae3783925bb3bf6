// Native client: sessions, pipelining, deadlines, retransmission, back-pressure. A stage of its
// own, for a poll loop; BlockingClient (blocking_client.h) wraps it for code that would rather
// wait.
//
// One core owns a client. Guaranteed: commands of one session take effect in the order in which
// they were submitted, reads too, and a command that changes state is executed at most once. A
// write that has timed out takes effect before the client's later reads, or never. A command that
// fits no value is sent in pieces first: only its own session waits for it. In the child of a
// fork(), an inherited client sends nothing, and its sessions are expired.
//
// Reads may do without a place in the order (ClientOptions::reads). They see all that was answered
// before they were submitted, to whomever, as others do. Or they may be stale (kStaleRead): then
// they see what was answered to commands of their own stream before they were submitted, and
// perhaps nothing else that is new.
#pragma once

#include <algorithm>
#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include <vector>
#include "consensus/client_counters.h"
#include "consensus/ring.h"
#include "dataplane/stage.h"
#include "dataplane/transport.h"
#include "statemachine/batch.h"

namespace annulus::consensus {
class ClientRole;
class LocalReads;
class OrderWatch;
class VersionHandshake;
}  // namespace annulus::consensus

namespace annulus::statemachine {

class PartitionMap;
struct RoutingServices;

/// How commands that only read get to see the latest state.
enum class Reads : std::uint8_t {
  kOrdered,  // each has its place among all commands
  kIndex,    // One replica executes them outside the order; see docs/internals/reads.md.
};

/// Flags of one command that only reads and may be stale: a replica answers it at once, from what
/// it has executed, also while no majority of the acceptors lives.
constexpr std::uint8_t kStaleRead = kReadOnly | 0x80;
/// Flags of a read that must follow what the client has submitted before it in other streams.
constexpr std::uint8_t kOrderedRead = kReadOnly | 0x40;

/// The status of a read in ClientOptions::ordered_streams that was not answered before a later
/// write of its stream was executed. The state that it had to see is gone.
constexpr CommandStatus kPositionLost{102};

struct ClientOptions {
  std::uint64_t cluster = 0;
  std::uint16_t ring = 0;
  consensus::NodeId node = consensus::kNoNode;  // set for proxies the config lists
  std::uint64_t epoch = 0;                      // 0: 64 random bits from the system
  // What its commands concern; sessions concern all. A replica that holds all of it replies.
  consensus::PartitionMask partitions = consensus::kAllPartitions;
  std::uint32_t sessions_max = 64;
  std::uint32_t session_window_max = 1'024;  // a power of two, at most kSessionWindowMax
  std::uint32_t batch_commands = 256;        // a batch closes at this many commands,
  std::uint32_t batch_bytes = 56'000;        // or this many bytes,
  Nanos batch_wait = 20 * kMicrosecond;      // or after one to ten times this while others are in
                                             // flight, and at once if there is none
  std::uint32_t batches_in_flight = 64;
  std::uint32_t value_bytes_max = 65'536;
  std::uint64_t buffer_bytes = 128u << 20;     // for batches in flight; address space until used.
                                               // In-process transports hold sent batches by
                                               // reference until every node has let go of them
  std::uint64_t pinned_bytes = 0;              // and more, for what nodes that do not run any more
                                               // never let go of
  Nanos retransmit_after = 20 * kMillisecond;  // first; then adaptive (about twice the p99)
  Nanos deadline = 5 * kSecond;                // default for commands that set none
  Nanos keepalive = 20 * kSecond;              // a session without writes for so long is kept open
  bool client_server = false;  // no replication: batches go to the first learner itself
  // How the cluster's state is divided, if it is. If the client's commands concern all partitions,
  // it puts their answers together. Of this client alone.
  std::shared_ptr<PartitionMap> map = {};
  std::uint64_t long_bytes = 256u << 20;  // of commands that fit no value, at a time
  // What others say of themselves, for a process that listens to it; null: see Client::refusal().
  consensus::VersionHandshake* greeter = nullptr;
  // Batches of this many bytes or more are compressed, where that pays. 0: none; else, a good
  // choice is kCompressFrom.
  std::uint32_t compress_from = 0;
  Reads reads = Reads::kOrdered;
  // A program may divide a session's commands among streams, so that they wait less for each
  // other. A read then keeps its order only with the commands of its own stream.
  std::uint32_t streams = 1;
  // The client asks these for the key class of each command, and saves the replicas that work.
  // Clusters set it for their clients. Results are the same without it.
  std::shared_ptr<const RoutingServices> routing = {};
  // The streams below this number keep their order from one session to the next, as the
  // connections of a proxy do. The outstanding writes of such a stream must be in one session. A
  // write gets kWindowFull while Client::holds_back_write() is true.
  std::uint32_t ordered_streams = 0;
  // The replicas of the client's process. A server sets them for its proxies.
  std::vector<consensus::LocalReads*> local_replicas = {};
  // For commands that do not depend on each other. Outside the ordered_streams, a read may then see
  // later commands, go back in time, or overtake a write that has timed out. Within them, it waits
  // only for the timeouts of its own stream.
  bool reorders_reads = false;
  // Costly commands wait in the client while the replicas have a backlog, and end with kNotSent if
  // their turn does not come in time. Clusters set it for their clients. With `reorders_reads`,
  // submit() answers kBusy instead. With `ordered_streams`, the caller asks Client::admittance().
  bool admits_by_cost = false;
  // The replicas count it among the native clients. The servers' own clients clear this.
  bool reports_load = true;
};
/// Smaller batches fit a frame anyway.
constexpr std::uint32_t kCompressFrom = 1'024;

/// The longest body that travels in a value by itself. A longer one goes in pieces.
constexpr std::uint32_t whole_body_bytes_max(std::uint32_t value_bytes_max) {
  return value_bytes_max - static_cast<std::uint32_t>(sizeof(BatchHeader)) -
         static_cast<std::uint32_t>(sizeof(CommandHeader)) - 7;
}

/// A session as its client sees it; an index, valid until closed.
enum class SessionHandle : std::uint32_t {};

enum class SessionState : std::uint8_t {
  kClosed,   // no such handle, or closed by its user
  kOpening,  // not ordered yet; retried until it is
  kReady,
  kExpired,  // the cluster no longer knows it: close the handle and open another, or reopen its
             // name
  kRefused,  // the cluster's session table is full, or Client::last_executed() tells another reason
};

/// The end of one command. `reply` is valid during the callback only.
struct Completion {
  std::uint64_t tag = 0;
  SessionHandle session{};
  CommandStatus status{};
  std::span<const std::byte> reply;
  Nanos latency = 0;  // from submit to reply
  // Of a kStaleRead whose answer may be stale: the instance of the order as of which it is. 0: no
  // command that was answered before it was submitted is missing.
  consensus::Instance stale_as_of{};
  // For ClientOptions::ordered_streams. A read reflects all instances up to this one, and a write
  // was executed in this instance or an earlier one. It is 0 if that is not known.
  consensus::Instance as_of{};
  std::uint64_t write_id = 0;  // It tells a write from all others, and is 0 for a read.
};

/// Receives completions, in bursts, from within Client::poll(). May submit from there.
class CompletionSink {
 public:
  virtual ~CompletionSink() = default;
  virtual void on_completions(std::span<const Completion> completions, Nanos now) = 0;
  /// Asked in every turn before a reply above kReplyBytesMax is fetched. `bytes` counts it and
  /// those that are being fetched already. The command's deadline runs while the answer is no.
  virtual bool has_room_for(std::uint64_t /*tag*/, std::uint64_t /*bytes*/) { return true; }
  /// Topics that may have changed; see Client::listen(). consensus::kEveryTopic stands for all.
  virtual void on_hints(std::span<const std::uint64_t> /*topics*/, Nanos /*now*/) {}
  /// The time that the reads of ordered streams carry, for a service with an ordered clock, or 0.
  virtual std::uint64_t reader_time() { return 0; }
  /// A read is repeated until the clock of these partitions has reached `time`. The sink has to
  /// order a tick, but not from within this call.
  virtual void on_clock_behind(consensus::PartitionMask /*partitions*/, std::uint64_t /*time*/) {}
  /// The cluster has been replaced by one that was founded anew, and has none of its data. If this
  /// returns true, the client's sessions expire, and it goes on with the new cluster. Otherwise the
  /// client ignores that cluster, and asks again when it hears more from it.
  virtual bool follows_new_cluster() { return true; }
};

/// Work that a client does beside its user's commands, as an EventFollower is. It gets all hints,
/// and the completions of its own sessions.
class ClientTask : public CompletionSink {
 public:
  /// Client::poll() calls this with the rules of the cluster, which are known once a session is
  /// ready. It may submit, and returns when to be called again.
  virtual Nanos poll(Nanos now, Rules rules) = 0;
};

enum class SubmitOutcome : std::uint8_t {
  kAccepted,
  kSessionNotReady,  // still opening, expired or closed
  kWindowFull,       // the session has its window of commands outstanding, or a long one on its way
  kBusy,             // no batch can be started: the cluster pushes back. Poll, then try again
  kTooLarge,         // never fits: over kBodyBytesMax; or over a value, and not for all partitions
  kNumberUsed,       // the session has a name, and the tag does not rise, or is UINT64_MAX
};

/// A client estimates costs by the *kind* of a command, which is a number from 1 to below this.
constexpr std::uint16_t kCommandKindsMax = 4'096;
/// This is added to the kind of commands whose time hardly depends on the state. Any number of them
/// may be under way.
constexpr std::uint16_t kConstantTime = kCommandKindsMax;
/// This is added to the kind of a command that continues a pipeline. Such commands have a limit of
/// their own, so one deep pipeline does not raise that of a kind for many streams at once.
constexpr std::uint16_t kFollowUp = 2 * kCommandKindsMax;

/// Whether a command may be sent now; see ClientOptions::admits_by_cost.
struct Admittance {
  enum class Verdict : std::uint8_t {
    kFree,        // It is cheap, and need not take turns with others.
    kFits,        // It is costly, and may go unless another one is first in turn.
    kKindFull,    // It waits until a command of its kind has ended.
    kWindowFull,  // It waits until a costly command has ended, or until poll() is due.
  };
  Verdict verdict = Verdict::kFree;
  bool is_heavy = false;  // Heavy commands take turns only with each other, and so do the rest.
  std::uint32_t last_cost =
      0;           // of such a command of its stream; it decides the place in the turns
  Nanos cost = 0;  // an estimate, which includes the time for a long reply
};

enum class ClientCounter : std::uint8_t {
  kCommands,          // submitted
  kCompletions,       // answered
  kOutcomeUnknown,    // ended by their deadline
  kBatches,           // values proposed
  kBatchBytes,        // in them
  kReordered,         // batches proposed again under another id, because no replica could answer
  kKeepAlives,        // sent
  kSubmitBusy,        // submit() answered kBusy
  kSubmitWindowFull,  // submit() answered kWindowFull
  kReplyStreams,      // taken
  kReplyDropUnknown,  // replies for values that are not in flight (any more)
  kReplyDropMalformed,
  kReplyDropNoBuffer,    // too many long streams arriving at once
  kReplyDropUnwanted,    // entries for commands already answered
  kMessageDropUnwanted,  // messages that are not for clients
  kLongCommands,         // that fit no value
  kPieces,               // of them, sent
  kBytesSaved,           // by compression of batches
  kReadsByIndex,         // sent to a replica, without a place in the order
  kReadsReordered,       // of them: put into the order, for no replica answered in time
  kStaleReads,           // answered, perhaps stale
  kRepliesFetched,       // that were above kReplyBytesMax
  kFetchesRetried,       // commands that were sent again, because their long reply was lost
  kReadsPositioned,      // executed next to a write of their stream
  kReadsRepeated,        // sent again to keep their stream's order, or after a tick
  kPositionsLost,        // reads that ended with kPositionLost
  kReadsCarried,         // positioned reads that went through the log, in a divided cluster
  kRefusedOverload,      // commands that ended with kNotSent, because their turn did not come
  kCount,
};

/// Over an in-process transport the cluster's nodes refer to the client's batches: destroy them
/// (and clear the switch) first. It is one class because it only passes each call on to a part.
class Client final : public dataplane::Stage {
 public:
  Client(const ClientOptions& options, const consensus::Configuration& configuration,
         dataplane::Transport& transport, CompletionSink& sink);
  ~Client() override;

  /// Asks the cluster for a session with at most `window` commands outstanding (a power of two, at
  /// most session_window_max), which reserves memory to cache replies of up to `reply_bytes`.
  /// Longer ones are cached as long as there is room. Ready once session_ready(); opening costs one
  /// ordered command.
  Result<SessionHandle> open_session(std::uint32_t window, std::uint32_t reply_bytes = 64);
  SessionState session_state(SessionHandle session) const;
  bool session_ready(SessionHandle session) const {
    return session_state(session) == SessionState::kReady;
  }
  /// Its commands outstanding still complete; the handle may be given out again after them. The
  /// name of a session stays in the cluster.
  void close_session(SessionHandle session, Nanos now);

  /// Opens a session as open_session() does, and shuts the earlier holder of `name` out. The tag of
  /// each write is the caller's number for it. Numbers must rise, and cost least if they have no
  /// gaps. No write is executed unless all earlier ones were, so the session expires when one times
  /// out or is not sent. See docs/embedding/gateways.md.
  Result<SessionHandle> open_named_session(std::string_view name, std::uint32_t window,
                                           std::uint32_t reply_bytes = 64);
  /// Closes a named session that has expired or has met a full session table, and opens its name
  /// again. The new session is refused if another client has opened the name meanwhile, or if the
  /// cluster has been restored.
  Result<SessionHandle> reopen_named_session(SessionHandle expired, Nanos now);
  /// The number of the last write that was executed under the name before this session was opened,
  /// or 0. Every write up to it was executed, and no later write of an earlier session will be. The
  /// error says why the session is still opening, or was refused.
  Result<std::uint64_t> last_executed(SessionHandle session) const;
  /// Makes the cluster forget the session's name and its number. This is the session's last write,
  /// and completes with the next number as its tag.
  SubmitOutcome close_name(SessionHandle session, Nanos now);

  /// Starts a command of `body_bytes`. On kAccepted, `body` is where to write the whole body before
  /// the next call of any member. `tag` comes back in the completion. `deadline` counts from now. A
  /// command that fits no value is ordered as a write, also if it only reads. `stream`: below
  /// ClientOptions::streams, whose numbers are free for the caller to give.
  SubmitOutcome submit(SessionHandle session, std::uint8_t service, std::uint8_t flags,
                       std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                       std::span<std::byte>& body, Nanos deadline = 0, std::uint32_t stream = 0);

  /// Works like submit(), for a command whose place_of() is known. In a divided cluster, a read
  /// needs that to do without the order. A wrong place costs time, and changes no result. Only
  /// proxies have a `grant`. The pending commands of an ordered stream must have the same one. Only
  /// a client with ordered streams names a `kind`, and its commands without one never wait.
  SubmitOutcome submit_at(std::uint32_t place, SessionHandle session, std::uint8_t service,
                          std::uint8_t flags, std::uint32_t body_bytes, std::uint64_t tag,
                          Nanos now, std::span<std::byte>& body, Nanos deadline = 0,
                          std::uint32_t stream = 0, std::uint16_t grant = 0,
                          std::uint16_t kind = 0);
  /// A client with ordered streams asks this before it submits a command with that `kind`.
  Admittance admittance(std::uint16_t kind, std::uint32_t stream, Nanos now);
  /// Returns the first partition of the group of replicas that executes the command, or
  /// PartitionMap::kSeveral or kNowhere. It is always 0 unless has_places().
  std::uint32_t place_of(std::uint8_t service, std::span<const std::byte> body) const;
  bool has_places() const;
  /// It is null while a cluster that was founded with one partition has one group.
  const PartitionMap* map() const;
  /// The first partition of each group. Groups that are being split or merged count as they will
  /// be.
  consensus::PartitionMask group_starts() const;
  /// Whether replicas have answered that really begin at this one of the group_starts().
  bool has_heard_group_at(std::uint32_t partition) const;
  /// Whether a group that this place needs has been silent for nearly ClientOptions::deadline. A
  /// further command for it would hold up those for other groups.
  bool is_down(std::uint32_t place) const;

  /// Whether a write in this ordered stream has to wait for the completion of earlier reads.
  bool holds_back_write(SessionHandle session, std::uint32_t stream) const;
  /// Whether a write of this ordered stream has timed out, and may still take effect.
  bool has_unsettled_write(std::uint32_t stream) const;
  /// Lets the next user of this ordered stream read without waiting for such writes.
  void forget_unsettled_writes(std::uint32_t stream);
  /// The cluster's feature level, as far as the client has heard of it.
  std::uint16_t feature_level() const;

  /// Asks for a hint whenever a service raises `topic` (see HintSink).
  /// Listen first, then look at the state, and look again upon each hint. Hints may be spurious, be
  /// about other topics, or get lost, so look now and then without one. Each listen() needs its own
  /// unlisten().
  void listen(std::uint64_t topic);
  void unlisten(std::uint64_t topic);

  /// Proxies judge their health by it. It begins its work when it is first asked for.
  const consensus::OrderWatch& order_watch();
  /// Lets a role of the engine use this client's port. It must live until the last poll().
  void attach(consensus::ClientRole& role);
  /// The task must be detached before it ends, which closes its sessions. These two must not be
  /// called from within poll().
  void attach(ClientTask& task);
  void detach(ClientTask& task);
  /// Opens a session whose completions go to an attached task, and not to the client's sink.
  Result<SessionHandle> open_session_for(ClientTask& task);
  /// The id of a session that is ready. It is not 0, and no other session has it.
  std::uint64_t session_id(SessionHandle session) const;

  /// Call it again at once if it has done work, or if you have submitted since. Otherwise the
  /// thread may sleep until the result's deadline, or until wait_descriptor() is readable.
  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "client"; }
  /// It is -1 if the transport has to be polled without a pause, as DPDK has.
  int wait_descriptor() const override;

  /// Touches all memory for batches. Pays where the transport is in-process, for that holds them
  /// until every node has let go of them; before the first poll().
  void touch_memory();
  std::uint32_t outstanding() const;  // commands without a completion
  /// How many acceptors the cluster has; 0 until one of its nodes has told.
  std::uint32_t acceptors() const;
  /// Why nodes do not take what this client sends, if one has said so: it is of a release with
  /// another wire version, or of another cluster. Or the cluster's feature level is too low for
  /// this client. Sessions then keep opening. It also explains that the client was inherited
  /// through fork(), and is empty otherwise.
  const std::string& refusal();

  const dataplane::Counters<ClientCounter>& counters() const;
  const dataplane::Counters<consensus::ProposerCounter>& proposer_counters() const;
  const dataplane::Counters<consensus::PortCounter>& port_counters() const;
  const dataplane::Histogram& latency() const;  // submit to reply, of answered commands
  void add_counters(dataplane::Registry& registry, const std::string& node);

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace annulus::statemachine
