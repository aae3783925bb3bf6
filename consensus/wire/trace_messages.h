// The messages by which the servers see what clients see. They are datagrams, and are sent from
// feature level 7 on. A Trace goes from a client to the replica that has answered its batch, to the
// coordinator, to the other acceptors whose votes have decided, and then to all replicas. Each adds
// durations that it has measured on its own clock. See docs/internals/traces.md.
#pragma once

#include <algorithm>
#include <array>
#include <string_view>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/messages.h"
#include "dataplane/stall_watch.h"

namespace annulus::consensus {

/// What a native client has completed since its last report. It goes to all replicas.
struct ClientReport {
  u64le timeouts_total;  // since the client's start, so that a lost report hides none
  u32le timeouts;
  u32le commands_per_second;
  u16le count;
  // LatencyCount[count]
};
struct LatencyCount {
  u16le bucket;  // of a dataplane::Histogram
  u32le commands;
};
static_assert(sizeof(ClientReport) == 18 && sizeof(LatencyCount) == 6);
constexpr std::uint32_t kLatencyCountsMax = entries_max<ClientReport, LatencyCount>();

/// docs/operating/tracing.md defines them.
enum class TracePart : std::uint8_t {
  kBatching,
  kNetwork,
  kLog,
  kVote,
  kQueue,
  kExecution,
  kReply,
  kRetry,
  kUnknown,
  kCount,
};
constexpr auto kTraceParts = static_cast<std::size_t>(TracePart::kCount);
/// No duration in a trace is longer, so their sums do not overflow.
constexpr Nanos kTracedMax = 86'400 * kSecond;

/// Says whose turn it is.
enum class TraceStep : std::uint8_t { kReplica, kCoordinator, kVoter, kDone };

struct Trace {
  Nanos total() const { return static_cast<Nanos>(total_ns.get()); }
  Nanos part(TracePart which) const {
    return static_cast<Nanos>(parts_ns[static_cast<std::size_t>(which)].get());
  }
  /// No part is negative, or longer than the whole.
  void set(TracePart which, Nanos length) {
    parts_ns[static_cast<std::size_t>(which)] =
        static_cast<std::uint64_t>(std::clamp<Nanos>(length, 0, total()));
  }
  void add(TracePart which, Nanos length) { set(which, part(which) + length); }

  /// Where a batch has spent the time from `began` to `ended`.
  struct Stay {
    NodeId node = kNoNode;
    const char* stage = "";
    Nanos began = 0;
    Nanos ended = 0;
    /// The batch came from the network, where it may have waited for a stall to end.
    bool was_received = true;
    std::uint64_t thread = dataplane::this_thread_token();
  };
  /// Notes the stalls of this process that have delayed the batch there.
  void note_stalls(const Stay& stay);
  /// Notes why the client has held the batch for the time of TracePart::kBatching.
  void note_hold(std::string_view reason);
  /// Returns that reason if no stall has delayed the batch more, and otherwise nothing.
  std::string_view hold() const;
  /// Makes the parts of a finished trace add up to its total.
  void settle();

  WireValueId value;
  u64le first_sequence;  // of the first attempt if the batch was ordered again, or else 0
  u64le instance;        // It is 0 for reads outside the order.
  u64le total_ns;        // from the submission of the batch's first command to its last reply
  /// Until settle(), the vote includes the log, and the network is 0.
  std::array<u64le, kTraceParts> parts_ns;
  u64le unread_ns;  // how long the batch may have waited in the network for stalled stages
  u32le commands;
  u32le weight;  // the commands that a sample stands for; 0 if the batch was chosen for being slow
  u32le client_address;
  u16le client_port;
  u32le replica;
  u32le late_replica;  // It was to answer, but the client has had to ask another one.
  u32le coordinator;
  u32le voters;  // a bit for each acceptor that has yet to add the time of its write
  TraceStep step;
  /// The stall or the hold that has delayed the batch the most. There is none if `ns` is 0.
  struct {
    u64le ns;
    u32le node;  // kNoNode stands for the client
    dataplane::StallCause cause;
    dataplane::StageName stage;
  } stall;
};
static_assert(sizeof(Trace) == 183);

bool valid_client_report(const dataplane::Frame& frame);
bool valid_trace(const dataplane::Frame& frame);

/// Sends a finished trace to all replicas but `self`.
void publish_trace(Trace trace, const Configuration& configuration, NodeId self, Effects& effects);

}  // namespace annulus::consensus
