// The messages of Ring Paxos, and the protocol that they carry. The same bytes go to wire and log.
// Every other message is in one of the *_messages.h files beside this one.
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
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "consensus/types.h"
#include "consensus/wire/message_type.h"
#include "dataplane/clock.h"
#include "dataplane/frame.h"
#include "dataplane/transport.h"
#include "dataplane/wire_int.h"

namespace annulus::consensus {

using dataplane::Endpoint;

constexpr std::uint32_t kAcceptorsMax = 15;
constexpr std::uint32_t kRingMax = 8;  // f+1 of 2f+1
constexpr std::uint32_t kLearnersMax = 16;
constexpr std::uint32_t kFragmentsMax = 64;  // of a value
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
              sizeof(Submit) <= kFragmentMessageBytesMax);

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
