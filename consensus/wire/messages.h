// Every message, and the protocol they carry. The same bytes go to wire, log and replies.
//
// Ring Paxos (M-Ring). Proposers send values to the coordinator (Submit). The coordinator, having
// run Phase 1 for all instances from some point on (Phase1A/Phase1B), gives each value an instance
// and multicasts it once to acceptors and learners (Phase2A). Votes travel the ring of f+1
// acceptors towards the coordinator, which is its last member (Phase2B, carrying the set of
// acceptors that accepted, so a duplicate is harmless). The ring is a route, not a quorum rule: any
// majority of distinct acceptors decides, and a spare whose clock says the ring is late sends its
// own Phase2B to the coordinator. Decisions ride on later Phase2As, or on Decision when the
// pipeline is idle.
//
// How decisions are told. Within one ballot at most one value is proposed in an instance. So
// `Decided{ballot, from, below}` says: every instance in [from, below) is decided, and the value is
// the one proposed at `ballot`. A learner that holds that very proposal knows the outcome; one that
// holds none, or only another ballot's, asks an acceptor (Pull), and never takes "the latest value
// seen" for the decided one (T6). Instances below `from` were decided under earlier ballots.
//
// Repair. Links (dataplane/link/) repair lost packets. Safety never depends on them, and a link may
// give up, so each role keeps one slow retry: a missing fragment or value is pulled (Pull kValue,
// answered with Value frames) from the ring predecessor that must hold it (acceptors) or from a
// preferential acceptor (learners); a missing Phase2B is pulled from the predecessor (Pull kVote);
// a missing decision from a preferential acceptor (Pull kDecision); and a proposer asks the
// coordinator which values it lacks (SubmitProbe).
//
// Values longer than a frame travel as fragments: each a frame that stands alone.
//
// Reads may do without a place in the order (Read). The replica that gets them asks the
// acceptors for an index (IndexAsk, IndexAnswer), and executes them once it is past that: see
// read_index.h. Or they may be stale (StaleRead): then it executes them as soon as it has executed
// what their client has seen, and says as of which instance (StaleReply).
//
// Behind the log. A replica whose next value the acceptors have trimmed (Trimmed) loads its state
// from the stores of other replicas, which it reads by byte range (StateAsk to StateChunk).
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "consensus/types.h"
#include "consensus/versions.h"
#include "dataplane/clock.h"
#include "dataplane/frame.h"
#include "dataplane/transport.h"
#include "dataplane/wire_int.h"

namespace annulus::consensus {

using dataplane::Endpoint;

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

constexpr std::uint32_t kAcceptorsMax = 15;
constexpr std::uint32_t kRingMax = 8;  // f+1 of 2f+1
constexpr std::uint32_t kLearnersMax = 16;
constexpr std::uint32_t kFragmentsMax = 64;  // of a value
/// Of one reply stream: one entry of statemachine::kReplyBytesMax, or many shorter ones.
constexpr std::uint32_t kReplyStreamBytesMax = (1u << 20) + 4'096 + 8;
/// Instances an acceptor takes past the first it does not know chosen: what Phase 1 must report.
constexpr std::uint32_t kUndecidedMax = 1'024;
constexpr std::uint32_t kPhase1BPartsMax = 64;

struct WireValueId {
  u32le proposer;
  u64le epoch;
  u64le sequence;
};
struct WireValue {
  WireValueId id;
  u64le content_hash;
  u64le mask;
  u32le bytes;
};
static_assert(sizeof(WireValue) == 40);

/// Which part of the value this frame's payload is. All fragments but the last are `bytes` long.
struct WireFragment {
  u16le index;
  u16le count;
  u32le bytes;
};

struct WireDecided {
  u64le ballot;
  u64le from;
  u64le below;
};

/// The acceptors along which votes travel, by index in the configuration; the last is the
/// coordinator; kRouteEnd fills the rest.
constexpr std::uint8_t kRouteEnd = 0xff;
struct WireRoute {
  std::array<std::uint8_t, kRingMax> acceptor;
};

struct Submit {
  WireValue value;
  WireFragment fragment;
  u64le oldest;  // the proposer's oldest value without a reply: nothing below it will be sent again
};

struct SubmitAck {
  u64le epoch;           // of the proposer
  u64le received_below;  // every value below arrived
  u64le limit;           // the proposer may send sequences below this (credit)
  u64le ballot;          // the highest known; its coordinator, if not the sender, is to be sent to
  u64le ordered_below;   // every value below has been proposed
  u64le probed_below;    // SubmitProbe::delivered_below, if this answers a probe; otherwise 0

  /// Every other acknowledgement has a ballot or grants credit.
  bool is_disk_notice() const { return ballot == 0 && limit == 0; }
};

/// Answered with a SubmitAck. A coordinator or candidate that waits for disks tells a probe without
/// `delivered_below` so, by a separate SubmitAck that has only the epoch (order_watch.h).
struct SubmitProbe {
  u32le proposer;
  u64le epoch;
  u64le oldest;           // as in Submit
  u64le delivered_below;  // no value below this is still on its way: what is missing is lost
};

struct Phase1A {
  u64le ballot;
  u64le from;         // the promise covers every instance from here on
  u64le fingerprint;  // of the cluster-wide config; a mismatch refuses the peer
};

struct Phase1BEntry {
  u64le instance;
  u64le ballot;  // at which it was accepted
  WireValue value;
};
/// The accepted instances from max(Phase1A::from, chosen_below), in parts; entries ascend. What the
/// acceptor knows decided is among them while its log has it: perhaps nobody else alive knows.
struct Phase1B {
  u64le ballot;
  u64le answer;         // hash of the whole answer: parts belong together only if they agree
  u64le chosen_below;   // instances below are decided: "trimmed", never "empty" (T15)
  u64le unknown_from;   // The sender's log is damaged in [unknown_from, unknown_below): it may have
  u64le unknown_below;  // accepted more there than it lists. No range: both 0
  WireDecided decided;
  u16le part;
  u16le parts;
  u16le count;
  // Phase1BEntry[count]
};

struct Phase2A {
  u64le instance;
  u64le ballot;
  WireValue value;
  WireFragment fragment;
  WireDecided decided;
  WireRoute route;
};

struct Phase2BEntry {
  u64le instance;
  WireValueId value;
  u64le content_hash;
  u32le acceptors;
};
struct LearnerCredit {
  u32le learner;
  u64le epoch;  // of the learner's start
  u64le delivered_below;
};
struct Phase2B {
  u64le ballot;
  u16le count;
  u16le credits;
  // Phase2BEntry[count], LearnerCredit[credits]
};

struct Decision {
  WireDecided decided;
  u32le within_us;  // the coordinator's next word; 0 from others
};
/// After a proposal the coordinator is heard again within this time.
constexpr Nanos kBusySilence = kMillisecond;

/// A PreVote with this question asks for no vote. With ballot 0 it is a roll call (roll_call.h).
/// Otherwise it announces that its sender is logging that ballot, and will then run Phase 1. Every
/// release answers it, so it needs no feature level.
constexpr std::uint32_t kNoQuestion = 0;
struct PreVote {
  u64le ballot;    // of the coordinator that is missed
  u32le question;  // to be repeated in the answer
};
struct PreVoteAnswer {
  u64le ballot;  // the highest that the answerer knows
  u32le question;
  std::uint8_t missed;  // 1: it misses the coordinator, too
  std::array<std::uint8_t, 3> reserved;
};

enum class JoinKind : std::uint8_t { kAcceptor = 1, kReplica = 2 };
struct Join {
  u64le incarnation;   // random: names this one start of a process
  u32le config_epoch;  // the newest that it has heard of: an old Join, come late, admits nobody
  std::uint8_t kind;
  std::array<std::uint8_t, 3> reserved;
};

enum class ChangeVerb : std::uint8_t {
  kAdd = 1,
  kRemove = 2,
  kReplace = 3,
  kRetire = 4,   // a replica that is gone: no log is kept for it. By coordinators only
  kMove = 5,     // some replicas are to take partitions over: see partitions.h
  kMoved = 6,    // they do. By coordinators only
  kUpgrade = 7,  // raises the feature level or the versions of services: see versions.h
};
/// One member comes, goes, or comes for another. Done at most once per operation id.
struct ChangeRequest {
  u64le operation;
  u64le incarnation;  // of who comes
  u64le partitions;   // of a replica that comes, or that move
  u32le member;       // who goes
  u32le address;      // of who comes
  u16le port;
  std::uint8_t verb;
  std::uint8_t kind;      // JoinKind
  u32le takers;           // of partitions that move: a bit for each learner's index
  WireVersions versions;  // of an upgrade
};

struct Reject {
  u64le promised;
  u64le refused;  // the ballot that was too low; if both are the same, the log is full
};

enum class PullKind : std::uint8_t { kValue = 1, kVote = 2, kDecision = 3, kConfiguration = 4 };
struct PullEntry {
  u64le instance;
  u64le fragments;  // bit i: fragment i wanted; all ones when the count is not known
};
struct Pull {
  std::uint8_t kind;
  std::uint8_t reserved;
  u16le count;
  u64le ballot;  // kVote: of the votes wanted
  // PullEntry[count]
};

struct ValueMessage {
  u64le instance;
  u64le ballot;  // at which the sender accepted it
  WireValue value;
  WireFragment fragment;
  WireDecided decided;  // what the sender knows of decisions
  std::uint8_t chosen;  // 1: the sender knows this value to be the decided one
  std::array<std::uint8_t, 7> reserved;
};

struct Trimmed {
  u64le trimmed_below;
};

struct LearnerStatus {
  u64le delivered_below;      // contiguous; handed to execution, unless the state is still lacking
  std::uint8_t lacks_state;   // 1: nobody may rely on it for the state of before `delivered_below`
  std::uint8_t cannot_merge;  // see MergeStanding
  u16le merges;
  std::uint8_t is_muted;   // 1: it is fed (group_feed.h) or far behind, and wants no frames to all
  std::uint8_t is_losing;  // see CatchUp; earlier releases send 0 and ignore it
  std::uint8_t is_recovering;  // 1: it loads or fetches a state; earlier releases send 0
  std::uint8_t reserved;
};

/// An acceptor that does not know this message keeps its whole log.
struct Held {
  u64le below;  // the replica can go on from its own disk with the instances from here on
};
struct Hold {
  u64le below;  // Held::below is to be at least this
  u64le full;   // percent of the log that is used, if that is why
};

/// Holds the last instance that was executed for a reply stream, or 0 from a release that does not
/// tell it. In a stream of several frames, the instance is XORed with the XXH3 of the whole stream,
/// so that the frames of different streams have different stamps.
class ReplyStamp {
 public:
  ReplyStamp() = default;
  explicit ReplyStamp(Instance executed) : bits_(raw(executed)) {}

  /// Turns the stamp of a single frame into that of several frames, or back.
  ReplyStamp toggled(std::uint64_t stream_hash) const {
    return ReplyStamp(Instance{bits_ ^ stream_hash});
  }
  /// The stamp must be that of a single frame.
  Instance instance() const { return Instance{bits_.get()}; }
  /// Is the same in all frames of one stream.
  std::uint64_t stream_key() const { return bits_; }

 private:
  u64le bits_;
};

/// One fragment of a reply stream of a value; see statemachine/batch.h for the stream. A replica
/// that answers with more than one stream numbers them; each can be read by itself.
struct Reply {
  WireValueId value;
  ReplyStamp stamp;
  u16le replica;  // learner(), is_behind() and partitions()
  u16le stream;
  u32le bytes;  // of the whole stream
  WireFragment fragment;

  /// The last instance that was executed for the stream. It is 0 if the stream has several frames,
  /// because then only the whole stream tells it.
  Instance instance_if_whole() const { return fragment.count == 1 ? stamp.instance() : Instance{}; }
  /// Index of who replies.
  std::uint16_t learner() const { return replica & 0x7f; }
  /// The sender is loading its state or is far behind, so another replica is asked next.
  bool is_behind() const { return (replica & kBehind) != 0; }
  void mark_behind() { replica = static_cast<std::uint16_t>(replica | kBehind); }
  static constexpr std::uint16_t kBehind = 0x80;
  /// For which it answers, by pack_run(); 0: the state is not divided.
  std::uint8_t partitions() const { return static_cast<std::uint8_t>(replica >> 8); }
};

struct Query {
  WireValue value;
  WireFragment fragment;
};

/// Reads as of `from` or later: what their client has seen. kLatest: as of now, like kRead.
struct StaleRead {
  WireValue value;
  WireFragment fragment;
  u64le from;
};
constexpr Instance kLatest{~std::uint64_t{0}};
struct StaleReply {
  Reply reply;
  u64le instance;  // the last one executed for it
};

/// One serves all reads that the replica has when it asks.
struct IndexAsk {
  u64le epoch;  // of the replica's start
  u64le question;
};

struct StateAsk {
  /// The asker must not execute the tails of a program's own services, so it wants images of them.
  static constexpr std::uint64_t kWantsImages = std::uint64_t{1} << 63U;

  u64le from;
};
enum class StateOffer : std::uint8_t {
  kHere = 1,     // the rest of the manifest says what
  kWait = 2,     // ask again soon: it is being made
  kNone = 3,     // the sender has no root, and cannot make one
  kExpired = 4,  // the answer to a pull whose lease has ended
};
struct StateManifest {
  u64le lease;
  u64le instance;
  u64le order_bytes;
  std::array<std::byte, 48> index;  // the root's; see recovery/store/store_format.h
  u32le chunk_bytes;                // of all chunks of a pull but the last
  std::uint8_t offer;
  std::array<std::uint8_t, 3> reserved;
};
struct StatePull {
  u64le lease;
  u64le token;  // is repeated by the chunks
  u64le offset;
  u32le bytes;
  u32le chunks;  // a bit for each one that is wanted
};
struct StateChunk {
  u64le token;
  u32le index;
  u32le bytes;  // 0: the disk cannot be read there
};
constexpr std::uint32_t kStateChunkBytesMax = 65'536;
constexpr std::uint64_t kStatePullChunksMax = 32;
constexpr std::uint64_t kStatePullBytesMax = 256U << 10U;

/// Who a node is, and the settings that it shares with the others: see version_handshake.h. All
/// wire versions have `magic`, `version` and `type` of the frame header in their places, and the
/// numbers of these two types: so those that understand nothing else of each other still can tell
/// it.
struct Greeting {
  std::uint8_t serves;     // 1: takes part as who it is; 0: has said nothing but this
  std::uint8_t remembers;  // of an answer, 1: who asked took part before, and forgot it
  u16le settings_bytes;
  std::array<std::uint8_t, 12> reserved;
  // char[settings_bytes]: lines of text
};
constexpr std::uint32_t kSettingsBytesMax = 1'024;
static_assert(sizeof(Greeting) + kSettingsBytesMax + dataplane::kEnvelopeBytes <=
              dataplane::kMessageBytesMax);
static_assert(sizeof(dataplane::FrameHeader) + sizeof(Greeting) >= dataplane::kRecognizedBytesMin);

/// How many bytes of message may precede a list, and how many entries then fit into one frame.
template <typename Head, typename Entry>
constexpr std::uint32_t entries_max() {
  return static_cast<std::uint32_t>((dataplane::kMessageBytesMax - sizeof(Head)) / sizeof(Entry));
}
constexpr std::uint32_t kPhase1BEntriesMax = entries_max<Phase1B, Phase1BEntry>();
static_assert(kPhase1BEntriesMax * kPhase1BPartsMax >= kUndecidedMax);
constexpr std::uint32_t kPhase2BEntriesMax = 20;
static_assert(sizeof(Phase2B) + kPhase2BEntriesMax * sizeof(Phase2BEntry) +
                  kLearnersMax * sizeof(LearnerCredit) <=
              dataplane::kMessageBytesMax);
constexpr std::uint32_t kPullEntriesMax = entries_max<Pull, PullEntry>();

/// The widest message in front of a value's fragment; sets how much of a frame payload may fill.
constexpr std::uint32_t kFragmentMessageBytesMax = sizeof(ValueMessage);
static_assert(sizeof(Phase2A) <= kFragmentMessageBytesMax &&
              sizeof(Submit) <= kFragmentMessageBytesMax &&
              sizeof(Query) <= kFragmentMessageBytesMax &&
              sizeof(Reply) <= kFragmentMessageBytesMax &&
              sizeof(StaleRead) <= kFragmentMessageBytesMax &&
              sizeof(StaleReply) <= kFragmentMessageBytesMax &&
              sizeof(StateChunk) <= kFragmentMessageBytesMax);

/// Payload bytes of a full fragment on a transport whose frames hold `frame_bytes_max`.
constexpr std::uint32_t fragment_bytes(std::uint32_t frame_bytes_max) {
  return frame_bytes_max - static_cast<std::uint32_t>(sizeof(dataplane::FrameHeader)) -
         kFragmentMessageBytesMax;
}

Value from_wire(const WireValue& wire);
WireValue to_wire(const Value& value);
ValueId from_wire(const WireValueId& wire);
WireValueId to_wire(const ValueId& id);

/// What `Decided` says (see the top of this file), unpacked.
struct Decided {
  Ballot ballot{};
  Instance from = kFirstInstance;
  Instance below = kFirstInstance;
  bool operator==(const Decided&) const = default;
  /// Whether the value that was proposed for `i` at the ballot `at` is chosen.
  bool covers(Instance i, Ballot at) const { return at == ballot && from <= i && i < below; }
};
Decided from_wire(const WireDecided& wire);
WireDecided to_wire(const Decided& decided);

/// A fragment's place, checked.
struct Fragment {
  std::uint16_t index = 0;
  std::uint16_t count = 1;
  std::uint32_t bytes = 0;  // of all fragments but the last
  std::uint32_t offset() const { return std::uint32_t{index} * bytes; }
};
Fragment from_wire(const WireFragment& wire);
WireFragment to_wire(const Fragment& fragment);
/// How a value of `bytes` is cut: the fragment numbered `index`.
Fragment cut(std::uint32_t bytes, std::uint32_t fragment_bytes, std::uint32_t index);

/// True when the frame's message and payload are what its type says: sizes, counts, ranges,
/// reserved bytes zero, fragment arithmetic right. Only then may a role look at it.
bool validate(const dataplane::Frame& frame, std::uint32_t value_bytes_max);

/// A validated message's struct and list, in place.
template <typename T>
const T& message(const dataplane::Frame& frame) {
  return *reinterpret_cast<const T*>(frame.message.data());
}
template <typename Entry, typename Head>
std::span<const Entry> entries(const Head& head, std::size_t count) {
  return {reinterpret_cast<const Entry*>(&head + 1), count};
}
inline std::span<const LearnerCredit> credits_of(const Phase2B& m) {
  const Phase2BEntry* const end = entries<Phase2BEntry>(m, m.count).data() + m.count;
  return {reinterpret_cast<const LearnerCredit*>(end), m.credits};
}

}  // namespace annulus::consensus
