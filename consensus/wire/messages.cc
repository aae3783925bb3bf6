#include "consensus/wire/messages.h"

#include <algorithm>

#include "consensus/coordinator/support_poll.h"
#include "consensus/membership/membership.h"
#include "consensus/wire/backup_messages.h"
#include "consensus/wire/busy_messages.h"
#include "consensus/wire/check_messages.h"
#include "consensus/wire/clock_messages.h"
#include "consensus/wire/founding_messages.h"
#include "consensus/wire/greeting_messages.h"
#include "consensus/wire/handover_messages.h"
#include "consensus/wire/hint_messages.h"
#include "consensus/wire/index_report.h"
#include "consensus/wire/lease_messages.h"
#include "consensus/wire/long_reply_messages.h"
#include "consensus/wire/read_messages.h"
#include "consensus/wire/standby_messages.h"
#include "consensus/wire/trace_messages.h"
#include "consensus/wire/transfer_messages.h"

namespace annulus::consensus {
namespace {

using dataplane::Frame;

/// `payload_bytes` is what the fragment of `bytes` bytes in all must carry.
bool valid_cut(std::uint32_t bytes, const WireFragment& fragment, std::uint64_t payload_bytes) {
  const std::uint32_t index = fragment.index;
  const std::uint32_t count = fragment.count;
  const std::uint32_t each = fragment.bytes;
  if (each == 0 || index >= count) return false;
  if ((std::uint64_t{bytes} + each - 1) / each != count) return false;
  const std::uint64_t offset = std::uint64_t{index} * each;
  return payload_bytes == (index + 1 == count ? bytes - offset : each);
}

bool valid_value(const WireValue& value, std::uint32_t value_bytes_max) {
  return value.bytes == 0 ? value.content_hash == 0 : value.bytes <= value_bytes_max;
}

bool valid_fragment(const WireValue& value, const WireFragment& fragment,
                    std::uint64_t payload_bytes, std::uint32_t value_bytes_max) {
  if (!valid_value(value, value_bytes_max) || fragment.count > kFragmentsMax) return false;
  if (value.bytes == 0) return fragment.index == 0 && fragment.count == 1 && payload_bytes == 0;
  return valid_cut(value.bytes, fragment, payload_bytes);
}

bool valid_decided(const WireDecided& decided) {
  return decided.from >= raw(kFirstInstance) && decided.below >= decided.from;
}

/// Ends with the coordinator, names nobody twice, and nothing follows its end.
bool valid_route(const WireRoute& route) {
  std::uint32_t seen = 0;
  std::size_t size = 0;
  for (; size < kRingMax && route.acceptor[size] != kRouteEnd; ++size) {
    const std::uint8_t acceptor = route.acceptor[size];
    if (acceptor >= kAcceptorsMax || (seen >> acceptor & 1) != 0) return false;
    seen |= 1u << acceptor;
  }
  for (std::size_t i = size; i < kRingMax; ++i) {
    if (route.acceptor[i] != kRouteEnd) return false;
  }
  return size > 0;
}

template <typename Head, typename Entry>
bool exact_list(const Frame& frame, std::size_t count) {
  return frame.message.size() == sizeof(Head) + count * sizeof(Entry);
}

bool valid_phase1b(const Frame& frame, std::uint32_t value_bytes_max) {
  if (frame.message.size() < sizeof(Phase1B) || frame.payload) return false;
  const auto& m = message<Phase1B>(frame);
  if (m.parts == 0 || m.parts > kPhase1BPartsMax || m.part >= m.parts) return false;
  if (!valid_decided(m.decided)) return false;
  const bool unknown = m.unknown_below != 0;
  if (unknown ? m.unknown_from >= m.unknown_below : m.unknown_from != 0) return false;
  if (!exact_list<Phase1B, Phase1BEntry>(frame, m.count)) return false;
  std::uint64_t last = 0;
  for (const auto& entry : entries<Phase1BEntry>(m, m.count)) {
    if (entry.instance <= last || entry.ballot == 0) return false;
    if (!valid_value(entry.value, value_bytes_max)) return false;
    last = entry.instance;
  }
  return true;
}

bool valid_phase2b(const Frame& frame) {
  if (frame.message.size() < sizeof(Phase2B) || frame.payload) return false;
  const auto& m = message<Phase2B>(frame);
  if (m.count > kPhase2BEntriesMax || m.credits > kLearnersMax) return false;
  if (frame.message.size() !=
      sizeof(Phase2B) + m.count * sizeof(Phase2BEntry) + m.credits * sizeof(LearnerCredit)) {
    return false;
  }
  for (const auto& entry : entries<Phase2BEntry>(m, m.count)) {
    if (entry.instance == 0 || entry.acceptors == 0 || entry.acceptors >> kAcceptorsMax != 0)
      return false;
  }
  return true;
}

bool valid_pull(const Frame& frame) {
  if (frame.message.size() < sizeof(Pull) || frame.payload) return false;
  const auto& m = message<Pull>(frame);
  if (m.kind < 1 || m.kind > 4 || m.reserved != 0 || m.count == 0) return false;
  return m.count <= kPullEntriesMax && exact_list<Pull, PullEntry>(frame, m.count);
}

bool valid_kind(std::uint8_t kind) { return kind >= 1 && kind <= 2; }

bool valid_join(const Join& m) {
  return m.incarnation != 0 && valid_kind(m.kind) && m.reserved == decltype(m.reserved){};
}

bool valid_change(const ChangeRequest& m) {
  const bool moves = m.verb == static_cast<std::uint8_t>(ChangeVerb::kMove);
  const bool upgrades = m.verb == static_cast<std::uint8_t>(ChangeVerb::kUpgrade);
  return m.operation != 0 && valid_kind(m.kind) &&
         (moves || ((upgrades || (m.verb >= 1 && m.verb <= 3)) && m.takers == 0));
}

bool valid_manifest(const StateManifest& m) {
  if (m.reserved != decltype(m.reserved){}) return false;
  const auto offer = static_cast<StateOffer>(m.offer);
  if (offer != StateOffer::kHere) {
    return m.offer >= 2 && m.offer <= 4 && (m.lease != 0) == (offer == StateOffer::kExpired) &&
           m.instance == 0 && m.order_bytes == 0 && m.chunk_bytes == 0;
  }
  return m.lease != 0 && m.chunk_bytes != 0 && m.chunk_bytes <= kStateChunkBytesMax;
}

bool valid_state_pull(const Frame& frame) {
  if (frame.message.size() != sizeof(StatePull) || frame.payload) return false;
  const auto& m = message<StatePull>(frame);
  return m.lease != 0 && m.bytes != 0 && m.bytes <= kStatePullBytesMax && m.chunks != 0;
}

/// It is printed as it is: nothing in it may steer a terminal.
bool valid_greeting(const Frame& frame) {
  if (frame.message.size() < sizeof(Greeting) || frame.payload) return false;
  const auto& m = message<Greeting>(frame);
  if (m.serves > 1 || m.remembers > 1 || m.reserved != decltype(m.reserved){}) return false;
  if (m.settings_bytes > kSettingsBytesMax) return false;
  if (!exact_list<Greeting, char>(frame, m.settings_bytes)) return false;
  const auto text = entries<char>(m, m.settings_bytes);
  return std::all_of(text.begin(), text.end(),
                     [](char c) { return c == '\n' || (c >= ' ' && c <= '~'); });
}

template <typename M>
bool bare(const Frame& frame) {
  return frame.message.size() == sizeof(M) && !frame.payload;
}

template <typename M>
bool valid_query(const Frame& frame, std::uint32_t value_bytes_max) {
  if (frame.message.size() != sizeof(M)) return false;
  const auto& m = message<M>(frame);
  return m.value.bytes != 0 &&
         valid_fragment(m.value, m.fragment, frame.payload.size(), value_bytes_max);
}

bool valid_reply(const Reply& m, const Frame& frame) {
  return m.bytes != 0 && m.bytes <= kReplyStreamBytesMax &&
         valid_cut(m.bytes, m.fragment, frame.payload.size());
}

bool valid_hints(const Frame& frame) {
  if (frame.message.size() < sizeof(Hints) || frame.payload) return false;
  const std::uint32_t count = message<Hints>(frame).count;
  return count != 0 && count <= Hints::kTopicsMax && exact_list<Hints, u64le>(frame, count);
}

bool valid_index_answer(const Frame& frame) {
  if (!bare<IndexAnswer>(frame)) return false;
  const auto& m = message<IndexAnswer>(frame);
  if (m.accepted_below == 0) return false;
  if (m.index == raw(kNoIndex)) return from_wire(m.decided) == Decided{};
  return m.promised != 0 && m.decided.ballot == m.promised && valid_decided(m.decided) &&
         m.decided.below <= m.index;
}

bool valid_clock_message(const Frame& frame) {
  constexpr auto kEnd = static_cast<std::uint64_t>(kClockReadingEnd);
  if (static_cast<MessageType>(frame.header->type) == MessageType::kClockAnswer) {
    return bare<ClockAnswer>(frame) && message<ClockAnswer>(frame).asked_at_us < kEnd &&
           message<ClockAnswer>(frame).calendar_us < kEnd;
  }
  if (!bare<ClockAsk>(frame)) return false;
  const auto& m = message<ClockAsk>(frame);
  return m.asked_at_us < kEnd && m.has_skew <= 1 && m.reserved == decltype(m.reserved){};
}

bool valid_lease_message(const Frame& frame) {
  constexpr auto kEnd = static_cast<std::uint64_t>(kClockReadingEnd);
  if (static_cast<MessageType>(frame.header->type) == MessageType::kLeaseAnswer) {
    return bare<LeaseAnswer>(frame) && message<LeaseAnswer>(frame).ballot != 0 &&
           message<LeaseAnswer>(frame).asked_at_us < kEnd;
  }
  if (!bare<LeaseAsk>(frame)) return false;
  const auto& m = message<LeaseAsk>(frame);
  return m.ballot != 0 && m.asked_at_us < kEnd && m.releases <= 1 &&
         m.reserved == decltype(m.reserved){};
}

bool valid_backup_message(const Frame& frame) {
  if (static_cast<MessageType>(frame.header->type) == MessageType::kBackupAsk) {
    return bare<BackupAsk>(frame) && message<BackupAsk>(frame).age_us < kBackupAgeEnd;
  }
  if (frame.message.size() < sizeof(BackupAnswer) || frame.payload) return false;
  const auto& m = message<BackupAnswer>(frame);
  if (m.count == 0 || m.count > kDecisionTimesMax || m.chosen_below == 0) return false;
  return frame.message.size() == backup_answer_bytes(m.count) &&
         backup_tail(m).serves_another <= 1 &&
         std::ranges::all_of(entries<DecisionTime>(m, m.count),
                             [](const DecisionTime& time) { return time.age_us < kBackupAgeEnd; });
}

bool valid_handover_message(const Frame& frame) {
  if (static_cast<MessageType>(frame.header->type) == MessageType::kSuccessorAnswer) {
    if (!bare<SuccessorAnswer>(frame)) return false;
    const auto& m = message<SuccessorAnswer>(frame);
    return m.ballot != 0 && Preference{m.preference} <= Preference::kNamed &&
           m.reserved == decltype(m.reserved){};
  }
  if (!bare<SuccessorAsk>(frame)) return false;
  const auto& m = message<SuccessorAsk>(frame);
  return m.ballot != 0 && m.takes_over <= 1 && m.reserved == decltype(m.reserved){};
}

bool valid_founding_answer(const Frame& frame) {
  if (!bare<FoundingAnswer>(frame)) return false;
  const auto& m = message<FoundingAnswer>(frame);
  if (m.is_founded == 1) return m.sender == 0 && m.settings == 0;
  return m.is_founded == 0 && m.sender < kAcceptorsMax && m.founders.tokens[m.sender] != 0;
}

bool valid_state_chunk(const Frame& frame) {
  if (frame.message.size() != sizeof(StateChunk)) return false;
  const auto& m = message<StateChunk>(frame);
  return m.bytes <= kStateChunkBytesMax && m.bytes == frame.payload.size();
}

bool valid_history_answer(const Frame& frame) {
  const bool is_for_copy = bare<CopyAnswer>(frame) && message<CopyAnswer>(frame).is_copy <= 1;
  if (!bare<HistoryAnswer>(frame) && !is_for_copy && !valid_founding_answer(frame)) return false;
  const auto& m = message<HistoryAnswer>(frame);
  return m.below != 0 && m.complete <= 1 && m.starting <= 1 &&
         m.verdict <= static_cast<std::uint8_t>(AnchorVerdict::kDiffers) &&
         m.reserved == decltype(m.reserved){};
}

/// The messages in which clients tell of themselves.
bool valid_client_message(const Frame& frame) {
  switch (static_cast<MessageType>(frame.header->type)) {
    case MessageType::kClientReport:
      return valid_client_report(frame);
    case MessageType::kTrace:
      return valid_trace(frame);
    case MessageType::kBeacon:
      return !frame.payload;  // ClientRole::is_malformed() checks the message.
    default:
      return false;
  }
}

/// Returns false for any other type.
bool valid_standby_message(const Frame& frame, std::uint32_t value_bytes_max) {
  const auto type = static_cast<MessageType>(frame.header->type);
  if (type == MessageType::kFollow) return bare<Follow>(frame);
  if (type == MessageType::kFollowAnswer) {
    return bare<FollowAnswer>(frame) && valid_decided(message<FollowAnswer>(frame).held);
  }
  if (type != MessageType::kStandbyValue || frame.message.size() != sizeof(StandbyValue))
    return false;
  const auto& m = message<StandbyValue>(frame);
  return m.instance != 0 &&
         valid_fragment(m.value, m.fragment, frame.payload.size(), value_bytes_max);
}

/// The messages that have no part in ordering: reads, checks, state transfer and long replies.
bool valid_other_message(const Frame& frame, std::uint32_t value_bytes_max) {
  switch (static_cast<MessageType>(frame.header->type)) {
    case MessageType::kStaleRead:
      return valid_query<StaleRead>(frame, value_bytes_max) && message<StaleRead>(frame).from != 0;
    case MessageType::kStaleReply:
      return frame.message.size() == sizeof(StaleReply) &&
             message<StaleReply>(frame).instance != 0 &&
             valid_reply(message<StaleReply>(frame).reply, frame);
    case MessageType::kIndexAsk:
      return bare<IndexAsk>(frame) && message<IndexAsk>(frame).question != 0;
    case MessageType::kIndexAnswer:
      return valid_index_answer(frame);
    case MessageType::kHistoryAsk:
      return bare<HistoryAsk>(frame) && message<HistoryAsk>(frame).below != 0;
    case MessageType::kHistoryAnswer:
      return valid_history_answer(frame);
    case MessageType::kSupportAsk:
      return bare<SupportAsk>(frame);
    case MessageType::kSupportAnswer:
      return bare<SupportAnswer>(frame);
    case MessageType::kSurvivor:
      return bare<Survivor>(frame);
    case MessageType::kBusyAsk:
      return bare<BusyAsk>(frame);
    case MessageType::kBusyAnswer:
      return bare<BusyAnswer>(frame);
    case MessageType::kStateHash:
      return bare<StateHash>(frame) &&
             message<StateHash>(frame).from <= message<StateHash>(frame).through;
    case MessageType::kStateAsk:
      return bare<StateAsk>(frame);
    case MessageType::kStateManifest:
      return bare<StateManifest>(frame) && valid_manifest(message<StateManifest>(frame));
    case MessageType::kStatePull:
      return valid_state_pull(frame);
    case MessageType::kHeld:
      return bare<Held>(frame) && message<Held>(frame).below != 0;
    case MessageType::kHold:
      return bare<Hold>(frame) && message<Hold>(frame).below != 0 &&
             message<Hold>(frame).full <= 100;
    case MessageType::kStateChunk:
      return valid_state_chunk(frame);
    case MessageType::kListen:
      return bare<Listen>(frame);
    case MessageType::kHints:
      return valid_hints(frame);
    case MessageType::kReplyPull:
      return bare<ReplyPull>(frame) && message<ReplyPull>(frame).releases <= 1 &&
             message<ReplyPull>(frame).reserved == decltype(ReplyPull::reserved){};
    case MessageType::kReplyChunk:
      return frame.message.size() == sizeof(ReplyChunk) &&
             message<ReplyChunk>(frame).bytes == frame.payload.size();
    case MessageType::kQueryDone:
      return bare<QueryDone>(frame);
    case MessageType::kClockAsk:
    case MessageType::kClockAnswer:
      return valid_clock_message(frame);
    case MessageType::kLeaseAsk:
    case MessageType::kLeaseAnswer:
      return valid_lease_message(frame);
    case MessageType::kSuccessorAsk:
    case MessageType::kSuccessorAnswer:
      return valid_handover_message(frame);
    default:
      return valid_client_message(frame) || valid_standby_message(frame, value_bytes_max);
  }
}

}  // namespace

bool validate(const Frame& frame, std::uint32_t value_bytes_max) {
  const std::size_t bytes = frame.message.size();
  const std::uint32_t payload = frame.payload.size();
  switch (static_cast<MessageType>(frame.header->type)) {
    case MessageType::kSubmit: {
      if (bytes != sizeof(Submit)) return false;
      const auto& m = message<Submit>(frame);
      return m.value.bytes != 0 && m.oldest <= m.value.id.sequence &&
             !from_wire(m.value).membership() &&
             valid_fragment(m.value, m.fragment, payload, value_bytes_max);
    }
    case MessageType::kSubmitAck:
      return bare<SubmitAck>(frame);
    case MessageType::kSubmitProbe:
      return bare<SubmitProbe>(frame);
    case MessageType::kPhase1A:
      return bare<Phase1A>(frame) && message<Phase1A>(frame).ballot != 0 &&
             message<Phase1A>(frame).from != 0;
    case MessageType::kPhase1B:
      return valid_phase1b(frame, value_bytes_max);
    case MessageType::kPhase2A: {
      if (bytes != sizeof(Phase2A)) return false;
      const auto& m = message<Phase2A>(frame);
      return m.instance != 0 && m.ballot != 0 && valid_decided(m.decided) && valid_route(m.route) &&
             valid_fragment(m.value, m.fragment, payload, value_bytes_max);
    }
    case MessageType::kPhase2B:
      return valid_phase2b(frame);
    case MessageType::kDecision:
    case MessageType::kTestLevelDecision:
      return bare<Decision>(frame) && valid_decided(message<Decision>(frame).decided);
    case MessageType::kReject:
      return bare<Reject>(frame);
    case MessageType::kPull:
      return valid_pull(frame);
    case MessageType::kValue: {
      if (bytes != sizeof(ValueMessage)) return false;
      const auto& m = message<ValueMessage>(frame);
      return m.instance != 0 && m.ballot != 0 && m.chosen <= 1 &&
             m.reserved == decltype(m.reserved){} && valid_decided(m.decided) &&
             valid_fragment(m.value, m.fragment, payload, value_bytes_max);
    }
    case MessageType::kBackupAsk:
    case MessageType::kBackupAnswer:
      return valid_backup_message(frame);
    case MessageType::kTrimmed:
      return bare<Trimmed>(frame);
    case MessageType::kLearnerStatus:
      return bare<LearnerStatus>(frame) && message<LearnerStatus>(frame).lacks_state <= 1;
    case MessageType::kReply:
      return bytes == sizeof(Reply) && valid_reply(message<Reply>(frame), frame);
    case MessageType::kRead:
    case MessageType::kQuery:
      return valid_query<Query>(frame, value_bytes_max);
    case MessageType::kPreVote:
      return bare<PreVote>(frame);
    case MessageType::kPreVoteAnswer:
      return bare<PreVoteAnswer>(frame) && message<PreVoteAnswer>(frame).missed <= 1 &&
             message<PreVoteAnswer>(frame).reserved == decltype(PreVoteAnswer::reserved){};
    case MessageType::kConfiguration:
      return !frame.payload && valid_configuration(frame.message);
    case MessageType::kJoin:
      return bare<Join>(frame) && valid_join(message<Join>(frame));
    case MessageType::kChange:
      return bare<ChangeRequest>(frame) && valid_change(message<ChangeRequest>(frame));
    case MessageType::kGreeting:
    case MessageType::kGreetingAnswer:
      return valid_greeting(frame);
    default:
      return valid_other_message(frame, value_bytes_max);
  }
}

ValueId from_wire(const WireValueId& wire) {
  return {NodeId{wire.proposer.get()}, wire.epoch, wire.sequence};
}
WireValueId to_wire(const ValueId& id) { return {raw(id.proposer), id.epoch, id.sequence}; }
Value from_wire(const WireValue& wire) {
  return {from_wire(wire.id), wire.content_hash, PartitionMask{wire.mask.get()}, wire.bytes};
}
WireValue to_wire(const Value& value) {
  return {to_wire(value.id), value.content_hash, raw(value.mask), value.bytes};
}
Decided from_wire(const WireDecided& wire) {
  return {Ballot{wire.ballot.get()}, Instance{wire.from.get()}, Instance{wire.below.get()}};
}
WireDecided to_wire(const Decided& decided) {
  return {raw(decided.ballot), raw(decided.from), raw(decided.below)};
}
Fragment from_wire(const WireFragment& wire) { return {wire.index, wire.count, wire.bytes}; }
WireFragment to_wire(const Fragment& fragment) {
  return {fragment.index, fragment.count, fragment.bytes};
}

Fragment cut(std::uint32_t bytes, std::uint32_t fragment_bytes, std::uint32_t index) {
  if (bytes <= fragment_bytes) return {0, 1, bytes};
  return {static_cast<std::uint16_t>(index),
          static_cast<std::uint16_t>((bytes + fragment_bytes - 1) / fragment_bytes),
          fragment_bytes};
}

}  // namespace annulus::consensus
