#include "consensus/wire/port.h"

#include <algorithm>
#include <cstring>

#include "consensus/test_level.h"
#include "consensus/wire/check_messages.h"
#include "consensus/wire/founding_filter.h"
#include "consensus/wire/group_feed.h"
#include "consensus/wire/long_reply_messages.h"
#include "consensus/wire/read_messages.h"
#include "consensus/wire/version_handshake.h"
#include "dataplane/counter_names.h"
#include "dataplane/hash.h"

namespace annulus::consensus {

using dataplane::FrameFault;

static_assert(static_cast<int>(PortCounter::kDropTruncated) ==
                  static_cast<int>(FrameFault::kTruncated) - 1 &&
              static_cast<int>(PortCounter::kDropSecretMismatch) ==
                  static_cast<int>(FrameFault::kSecretMismatch) - 1);

namespace {

/// Names the group where each member gets its own copy. No host has this address.
constexpr Endpoint kEveryMember{0xffffffff, 0};

Endpoint group_name(const Configuration& configuration) {
  return configuration.dissemination == Dissemination::kMulticast ? configuration.group
                                                                  : kEveryMember;
}

template <typename Message>
void send_now(Port& port, const Endpoint& to, MessageType type, const Message& message, Nanos now) {
  Outgoing out;
  out.to = to;
  out.type = type;
  out.message_bytes = sizeof message;
  std::memcpy(out.message(), &message, sizeof message);
  port.send(now, out);
}

dataplane::Priority priority_of(MessageType type) {
  switch (type) {
    case MessageType::kSubmit:
    case MessageType::kPhase1B:
    case MessageType::kPhase2A:
    case MessageType::kQuery:
    case MessageType::kRead:
    case MessageType::kStaleRead:
      return dataplane::Priority::kNormal;
    case MessageType::kQueryDone:
    case MessageType::kReply:
    case MessageType::kStaleReply:
    case MessageType::kHints:
    case MessageType::kStandbyValue:  // The link copies it, so a far standby holds no buffer.
      return dataplane::Priority::kReply;
    case MessageType::kValue:
    case MessageType::kStateChunk:
    case MessageType::kReplyChunk:
      return dataplane::Priority::kBulk;
    // Other releases must recognize greetings, and a node that waits to join asks again anyway.
    case MessageType::kGreeting:
    case MessageType::kGreetingAnswer:
    case MessageType::kJoin:
    // These are repeated regularly, and must not queue up for a node that is down.
    case MessageType::kHistoryAsk:
    case MessageType::kHistoryAnswer:
    case MessageType::kStateHash:
    case MessageType::kSurvivor:
    case MessageType::kSupportAsk:
    case MessageType::kSupportAnswer:
    case MessageType::kBusyAsk:
    case MessageType::kBusyAnswer:
    case MessageType::kClientReport:
    case MessageType::kTrace:
    case MessageType::kListen:
    case MessageType::kClockAsk:
    case MessageType::kClockAnswer:
      return dataplane::Priority::kDatagram;
    default:
      return dataplane::Priority::kControl;
  }
}

}  // namespace

Port::Port(dataplane::Transport& transport, const PortIdentity& identity,
           const Configuration& configuration, std::uint32_t value_bytes_max)
    : transport_(transport),
      identity_(identity),
      configuration_(configuration),
      value_bytes_max_(value_bytes_max) {}

std::span<Received> Port::receive(Nanos now) {
  VersionHandshake* const handshake = identity_.handshake;
  if (handshake != nullptr) handshake->tick(*this, now);
  const std::uint32_t count = transport_.receive(now, rx_);
  const dataplane::FrameFilter filter{identity_.cluster, identity_.ring};
  std::uint32_t valid = 0;
  for (std::uint32_t i = 0; i < count; ++i) {
    dataplane::RxFrame& rx = rx_[i];
    Received& out = received_[valid];
    const bool has_hash = !std::exchange(rx.is_by_reference, false);
    const FrameFault fault = open_frame(rx.head, rx.payload, filter, out.frame, has_hash);
    if (fault != FrameFault::kNone) {
      counters_[static_cast<PortCounter>(static_cast<int>(fault) - 1)].add();
      if (handshake != nullptr) handshake->on_refused(rx, fault, *this, now);
      continue;
    }
    if (identity_.node != kNoNode && out.frame.header->sender == raw(identity_.node)) {
      counters_[PortCounter::kDropOwnFrame].add();
      continue;
    }
    out.type = static_cast<MessageType>(out.frame.header->type);
    const bool is_of_test_level = out.type == MessageType::kTestLevelDecision;
    if (!validate(out.frame, value_bytes_max_) ||
        (is_of_test_level && (!kHasTestLevel || identity_.support.newest.level() < kTestLevel))) {
      counters_[PortCounter::kDropBadMessage].add();
      continue;
    }
    out.from = rx.from;
    out.head = std::move(rx.head);
    if (is_of_test_level) out.type = MessageType::kDecision;
    if (filter_ != nullptr && !filter_->admits(out, now)) [[unlikely]] {
      refuse_other_founding(out, now);
      release({&out, 1});
      continue;
    }
    if (out.type == MessageType::kGreeting || out.type == MessageType::kGreetingAnswer) {
      if (handshake != nullptr) handshake->on_greeting(out, *this, now);
      continue;
    }
    if (out.type == MessageType::kQuery && identity_.node == kNoNode) [[unlikely]] {
      decline_query(out, now);
      release({&out, 1});
      continue;
    }
    if ((out.frame.header->flags & dataplane::kRelay) != 0) relay(now, out);
    pass_to_feeds(out.from, out.type, *out.frame.header, out.frame.payload);
    ++valid;
  }
  // What was refused must not keep its buffers until the next burst.
  for (std::uint32_t i = 0; i < count; ++i) {
    rx_[i].head.reset();
    rx_[i].payload.reset();
  }
  return {received_.data(), valid};
}

/// The answers tell the sender that this node runs another founding. An acceptor of an earlier
/// release knows no identities, but stops if a majority finds that its anchor differs.
void Port::refuse_other_founding(const Received& in, Nanos now) {
  counters_[PortCounter::kDropOtherFounding].add();
  if (identity_.handshake != nullptr) identity_.handshake->on_other_founding(in, *this, now);
  if (in.type != MessageType::kHistoryAsk) return;
  const HistoryAnswer answer{.below = raw(kFirstInstance),
                             .starting = 1,
                             .verdict = static_cast<std::uint8_t>(AnchorVerdict::kDiffers)};
  send_now(*this, in.from, MessageType::kHistoryAnswer, answer, now);
}

/// A starting replica uses ports without an id to find its place. The link acknowledges a query
/// that such a port receives, so without an answer the client would wait half a second to ask
/// again.
void Port::decline_query(const Received& in, Nanos now) {
  const auto& query = message<Query>(in.frame);
  if (query.fragment.index != 0) return;
  send_now(*this, in.from, MessageType::kQueryDone, QueryDone{query.value.id}, now);
}

void Port::release(std::span<Received> burst) {
  for (Received& received : burst) {
    received.head.reset();
    received.frame.payload.reset();
  }
}

/// Calls `send` for the next member after this node. A member whose link is silent may be dead, so
/// the member after it is called as well. The silent one still gets the frame, since only an
/// acknowledgement shows that it is back.
template <typename Send>
void Port::along_dissemination_ring(NodeId origin, const Send& send) const {
  const auto& acceptors = configuration_.acceptors;
  const auto& learners = configuration_.learners;
  const std::size_t count = acceptors.size() + learners.size();
  // A stranger's frame would never meet its origin, and go round for ever.
  if (!configuration_.acceptor_index(origin) && !configuration_.learner_index(origin)) return;
  const auto member = [&](std::size_t i) {
    return i < acceptors.size()
               ? acceptors[i]
               : Member{learners[i - acceptors.size()].id, learners[i - acceptors.size()].endpoint};
  };
  std::size_t self = 0;
  while (self < count && member(self).id != identity_.node) ++self;
  for (std::size_t step = 1; self < count && step < count; ++step) {
    const Member next = member((self + step) % count);
    if (next.id == kNoNode) continue;
    if (next.id == origin) return;
    send(next.endpoint);
    if (!transport_.link_state(next.endpoint).silent) return;
  }
}

void Port::relay(Nanos now, const Received& received) {
  const std::size_t head_bytes = sizeof(dataplane::FrameHeader) + received.frame.message.size();
  along_dissemination_ring(NodeId{received.frame.header->sender.get()}, [&](const Endpoint& next) {
    dataplane::TxFrame tx{next,
                          {received.head.data(), head_bytes},
                          received.frame.payload,
                          priority_of(received.type)};
    transport_.transmit(now, {&tx, 1});
    counters_[PortCounter::kRelayed].add();
  });
}

void Port::pass_to_feeds(const Endpoint& from, MessageType type,
                         const dataplane::FrameHeader& header, const Slice& payload) {
  if (!GroupFeed::carries(type)) return;
  for (GroupFeed* const feed : feeds_) feed->push(from, type, header, payload);
}

void Port::set_learner_muted(std::uint32_t learner, bool is_muted) {
  if (muted_learners_[learner] == is_muted) return;
  muted_learners_[learner] = is_muted;
  group_named_.reset();
}

void Port::set_laggards(const Laggards& laggards) {
  if (std::exchange(laggards_, laggards) != laggards) group_named_.reset();
}

bool Port::receives_group(std::uint32_t learner) const {
  const NodeId id = configuration_.learners[learner].id;
  return id != identity_.node && id != kNoNode && !muted_learners_[learner];
}

/// Tells the transport who the members are, if they have changed.
void Port::name_group() {
  const std::pair current{configuration_.epoch, identity_.node};
  if (std::exchange(group_named_, current) == current) return;
  dataplane::ReceiverGroup group{
      .name = group_name(configuration_),
      .multicast = configuration_.dissemination == Dissemination::kMulticast,
      .voters_needed = static_cast<std::uint32_t>(configuration_.majority() - 1)};
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (configuration_.acceptors[i].id == identity_.node) continue;
    group.receivers.push_back({.endpoint = configuration_.acceptors[i].endpoint,
                               .votes = true,
                               .is_behind = laggards_.acceptors_behind[i]});
  }
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (!receives_group(i)) continue;
    group.receivers.push_back({.endpoint = configuration_.learners[i].endpoint,
                               .may_lag = laggards_.learners_that_may_lag[i],
                               .is_behind = laggards_.learners_behind[i]});
  }
  group_has_link_ = transport_.set_group(group);
}

dataplane::LinkState Port::link_to_all() {
  name_group();
  dataplane::LinkState state = transport_.link_state(group_name(configuration_));
  if (configuration_.dissemination != Dissemination::kRing) return state;
  along_dissemination_ring(identity_.node, [&](const Endpoint& next) {
    const dataplane::LinkState hop = transport_.link_state(next);
    if (hop.silent) return;
    state.room_bytes = std::min(state.room_bytes, hop.room_bytes);
    state.oldest_frame_at = std::min(state.oldest_frame_at, hop.oldest_frame_at);
  });
  return state;
}

dataplane::PollResult Port::finish_turn(Nanos now, dataplane::PollResult turn) {
  // Segments and acknowledgements are work too, although no role sees them.
  const std::uint64_t packets = transport_.counters()[dataplane::TransportCounter::kRxFrames].get();
  if (std::exchange(packets_seen_, packets) != packets) turn.work = std::max(turn.work, 1U);
  turn.deadline = std::min(turn.deadline, transport_.flush(now));
  return turn;
}

void Port::seal(Outgoing& out, std::uint16_t flags) {
  if (out.payload && out.payload_hash == 0) {
    out.payload_hash = dataplane::hash_bytes(out.payload.bytes());
  }
  auto& header = *reinterpret_cast<dataplane::FrameHeader*>(out.head.data());
  const bool is_of_test_level = kHasTestLevel && out.type == MessageType::kDecision &&
                                configuration_.versions.level() >= kTestLevel;
  const MessageType type = is_of_test_level ? MessageType::kTestLevelDecision : out.type;
  const FoundingId founding = filter_ != nullptr ? filter_->own() : kNoFounding;
  seal_frame(header, static_cast<std::uint8_t>(type), out.message_bytes, out.payload.size(),
             out.payload_hash,
             {.cluster = identity_.cluster,
              .sender = raw(identity_.node),
              .ring = identity_.ring,
              .config_epoch = configuration_.epoch,
              .sender_epoch = identity_.epoch,
              .sequence = is_named(founding) ? raw(founding) : ++sequence_},
             flags);
}

void Port::queue(Nanos now, const Endpoint& to, Outgoing& out) {
  if (tx_count_ == tx_.size()) flush(now);
  dataplane::TxFrame& tx = tx_[tx_count_++];
  tx.to = to;
  tx.head = {out.head.data(), sizeof(dataplane::FrameHeader) + out.message_bytes};
  tx.payload = out.payload;
  tx.priority = out.is_datagram ? dataplane::Priority::kDatagram : priority_of(out.type);
}

void Port::flush(Nanos now) {
  if (tx_count_ == 0) return;
  transport_.transmit(now, {tx_.data(), tx_count_});
  tx_count_ = 0;
}

void Port::send(Nanos now, Effects& effects) {
  if (effects.size() == 0) return;
  for (Outgoing& out : effects.frames()) {
    const bool ring =
        out.to_all && !out.direct && configuration_.dissemination == Dissemination::kRing;
    seal(out, ring ? dataplane::kRelay : std::uint16_t{0});
    if (!out.to_all) {
      queue(now, out.to, out);
    } else if (ring) {
      along_dissemination_ring(identity_.node, [&](const Endpoint& to) { queue(now, to, out); });
    } else {
      send_to_group(now, out);
    }
  }
  flush(now);
  effects.clear();
}

void Port::send(Nanos now, Outgoing& out) {
  seal(out, 0);
  queue(now, out.to, out);
  flush(now);
}

void Port::send_to_group(Nanos now, Outgoing& out) {
  name_group();
  const auto& header = *reinterpret_cast<const dataplane::FrameHeader*>(out.head.data());
  pass_to_feeds(transport_.endpoint(), out.type, header, out.payload);
  if (group_has_link_ || configuration_.dissemination == Dissemination::kMulticast) {
    return queue(now, group_name(configuration_), out);
  }
  for (const Member& acceptor : configuration_.acceptors) {
    if (acceptor.id != identity_.node) queue(now, acceptor.endpoint, out);
  }
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (receives_group(i)) queue(now, configuration_.learners[i].endpoint, out);
  }
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::PortCounter, "drop_truncated", "drop_bad_magic", "drop_bad_version",
              "drop_bad_flags", "drop_foreign_cluster", "drop_foreign_ring", "drop_trailing_bytes",
              "drop_bad_checksum", "drop_bad_payload_hash", "drop_secret_mismatch",
              "drop_bad_message", "drop_own_frame", "relayed", "drop_other_founding");
