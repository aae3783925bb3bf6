// The client's receiving side: replies to completions, deadlines, and batches that nobody answers.
#include <algorithm>
#include <bit>
#include <cstring>

#include "consensus/membership/partitions.h"
#include "statemachine/client/client_impl.h"

namespace annulus::statemachine {

using consensus::Effects;
using consensus::MessageType;
using consensus::Reader;
using consensus::Received;

namespace {

// How often batches without an answer are looked at.
constexpr Nanos kCheckUnanswered = 2 * kMillisecond;
/// So long a client that stood still listens before it gives up what became due meanwhile.
constexpr Nanos kSparedFor = kSecond;

// How long the replica that is to reply is waited for, when another one has executed the batch but
// not kept a reply: long ones of commands that take long.
constexpr Nanos kReplierPatience = 2 * kSecond;

// What is ordered again waits as long as it has until then before that happens once more, but so
// long at most. Its replica may only be far behind: with each time at a fixed pace, it would stay
// so, and answer nothing but batches that were given up.
constexpr Nanos kReorderWaitMax = kSecond;

// Looked at in one turn, whether they are to be kept alive.
constexpr std::uint32_t kSessionsPerTurn = 1'024;
// When no batch could be started for that: the rest soon, for they may be many.
constexpr Nanos kKeepAliveAgain = kMillisecond;

/// Whom the batch names; whoever answers, where it names nobody.
std::uint16_t replier_of(const dataplane::Slice& batch, std::uint16_t answers) {
  const std::uint16_t replier = reinterpret_cast<const BatchHeader*>(batch.data())->replier;
  return replier == kAnyReplica ? answers : replier;
}

bool is_offer(const consensus::Reply& message, std::span<const std::byte> stream) {
  if (stream.size() != sizeof(ReplyEntry) + sizeof(consensus::ReplyOffer)) return false;
  const auto& entry = *reinterpret_cast<const ReplyEntry*>(stream.data());
  return message.fragment.count == 1 && entry.bytes == sizeof(consensus::ReplyOffer) &&
         static_cast<CommandStatus>(entry.status) == CommandStatus::kReplyDropped;
}

void mark_expired(ClientSession& session) {
  if (session.state == SessionState::kReady) session.state = SessionState::kExpired;
}

}  // namespace

std::uint32_t Client::Impl::receive(Nanos now, std::uint32_t budget, bool& drained) {
  std::uint32_t work = 0;
  while (work < budget) {
    const std::span<Received> burst = port_.receive(now);
    for (const Received& in : burst) {
      if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
      news_.on_frame(in, configuration_, false, now, effects_);
      if (in.type == MessageType::kReply || in.type == MessageType::kStaleReply) {
        on_reply(in, now);
      } else if (in.type == MessageType::kReplyChunk) {
        on_chunk(in, now);
      } else if (in.type == MessageType::kQueryDone) {
        const consensus::WireValueId& value =
            consensus::message<consensus::QueryDone>(in.frame).value;
        if (value.epoch != options_.epoch) continue;
        proposer_.on_query_done(value.sequence, consensus::NodeId{in.frame.header->sender.get()},
                                now);
      } else if (in.type == MessageType::kConfiguration) {
        adopt(in, now);
      } else if (in.type == MessageType::kSubmitAck) {
        proposer_.on_submit_ack(consensus::NodeId{in.frame.header->sender.get()},
                                consensus::message<consensus::SubmitAck>(in.frame), now);
      } else if (in.type == MessageType::kHints && listener_ != nullptr) {
        sink_.on_hints(listener_->on_hints(consensus::NodeId{in.frame.header->sender.get()},
                                           consensus::message<consensus::Hints>(in.frame)),
                       now);
      } else {
        counters_[ClientCounter::kMessageDropUnwanted].add();
      }
    }
    work += static_cast<std::uint32_t>(burst.size());
    consensus::Port::release(burst);
    drained = burst.size() < consensus::Port::kBurst;
    if (drained) break;
  }
  return work;
}

void Client::Impl::adopt(const Received& in, Nanos now) {
  consensus::Configuration next = consensus::decode(in.frame.message, configuration_);
  if (next.epoch <= configuration_.epoch) return;
  std::swap(configuration_, next);
  proposer_.on_configuration(next, now);
  if (reads_ != nullptr) reads_->reader.on_configuration();
}

void Client::Impl::on_reply(const Received& in, Nanos now) {
  const auto& message = consensus::message<consensus::Reply>(in.frame);
  const std::uint64_t sequence = message.value.sequence;
  const bool own =
      message.value.epoch == options_.epoch && message.value.proposer == raw(options_.node);
  // The partition has moved since the replica was asked: others execute what it refuses.
  if (options_.map != nullptr && merger_ == nullptr &&
      !contains(consensus::unpack_run(message.partitions()), options_.partitions)) {
    counters_[ClientCounter::kReplyDropUnwanted].add();
    return;
  }
  if (message.learner() < gone_.size()) gone_[message.learner()] = message.fetches();
  const bool read = own && reads_ != nullptr && Reader::reads(sequence);
  const bool awaited =
      read ? reads_->reader.holds(sequence) : own && proposer_.outstanding(sequence);
  const bool more_follows = message.fragment.index + 1 < message.fragment.count;
  if (read) {
    if (!message.fetches()) reads_->reader.on_reply(message.learner());
    if (awaited) reads_->reader.on_frame(sequence, message.learner(), more_follows, now);
  } else if (own) {
    proposer_.on_reply(sequence, {message.learner(), message.fetches(), more_follows}, now);
  }
  if (awaited) note_as_of(read ? reads_->at(sequence) : at(sequence), in);
  if (is_offer(message, in.frame.payload.bytes())) return on_offer(in, awaited, now);
  if (!awaited) {
    counters_[ClientCounter::kReplyDropUnknown].add();
    return;
  }
  if (message.fragment.count == 1) {
    take_stream(message, in.frame.payload.bytes(), now);
    return;
  }
  dataplane::Slice stream;
  switch (assembly_.add(message, in.frame.payload, stream)) {
    case ReplyAssembly::Outcome::kPartial:
      break;
    case ReplyAssembly::Outcome::kRefused:
      counters_[ClientCounter::kReplyDropNoBuffer].add();
      break;
    case ReplyAssembly::Outcome::kComplete:
      take_stream(message, stream.bytes(), now);
      break;
  }
}

void Client::Impl::take_stream(const consensus::Reply& message, std::span<const std::byte> stream,
                               Nanos now) {
  const std::uint64_t sequence = message.value.sequence;
  Batch& batch = Reader::reads(sequence) ? reads_->at(sequence) : at(sequence);
  counters_[ClientCounter::kReplyStreams].add();
  const auto as_of = merger_ != nullptr ? executed_for(message, stream) : consensus::Instance{};
  std::size_t next = 0;
  while (stream.size() - next >= sizeof(ReplyEntry)) {
    const auto& entry = *reinterpret_cast<const ReplyEntry*>(stream.data() + next);
    next += sizeof entry;
    const std::uint64_t bytes = entry.bytes;
    const std::uint64_t extent = (bytes + 7) & ~std::uint64_t{7};
    if (extent > stream.size() - next || entry.command >= batch.count) {
      counters_[ClientCounter::kReplyDropMalformed].add();
      break;
    }
    Pending& pending = batch.commands[entry.command];
    // Another replica was asked, which did not keep the reply: the one that was to give it may only
    // be late. If it is dead, the batch is ordered again, and whoever answers then is believed.
    const bool elsewhere =
        static_cast<CommandStatus>(entry.status) == CommandStatus::kReplyDropped &&
        !batch.reordered && message.learner() != replier_of(batch.bytes, message.learner());
    if (elsewhere && batch.executed_at == 0) batch.executed_at = now;
    if (pending.done || elsewhere || is_of_others(entry)) {
      counters_[ClientCounter::kReplyDropUnwanted].add();
    } else if (merger_ != nullptr) {
      gather(batch, entry, stream.subspan(next, bytes), message.partitions(), as_of, now);
    } else {
      finish(batch, pending, static_cast<CommandStatus>(entry.status), stream.subspan(next, bytes),
             now);
    }
    next += extent;
  }
  if (batch.left == 0) end_batch(batch, now);
  hand_over(now);
}

/// After a merge, a replica also has the answers that the other group gave.
bool Client::Impl::is_of_others(const ReplyEntry& entry) const {
  return options_.map != nullptr && merger_ == nullptr &&
         !contains(consensus::unpack_run(entry.reserved), options_.partitions);
}

/// One partition has answered; with the last one, the command is. Of the client's own commands all
/// answer the same, or one has no room. Returns false if this answer was of no use.
bool Client::Impl::gather(Batch& batch, const ReplyEntry& entry, std::span<const std::byte> reply,
                          std::uint8_t partitions, consensus::Instance as_of, Nanos now) {
  const std::uint32_t command = entry.command;
  Pending& pending = batch.commands[command];
  const std::byte* const at = batch.bytes.data() + batch.offsets[command];
  const auto& header = *reinterpret_cast<const CommandHeader*>(at);
  const ReplyMerger::Place place{batch.sequence, command};
  const auto held = consensus::unpack_run(entry.reserved != 0 ? entry.reserved : partitions);
  if ((header.flags & kReadOnly) == 0) as_of = {};
  if (!merger_->wants(place, as_of, held)) return false;
  const bool is_large = configuration_.versions.level() >= kLargeLevel;
  const auto whole =
      merger_->add(place, header.service, {at + sizeof header, header.bytes}, as_of,
                   {held, static_cast<CommandStatus>(entry.status), {reply.begin(), reply.end()}},
                   is_large ? kLongReplyBytesMax : kReplyBytesMax);
  if (!whole) return true;
  if (whole->status == kOfferedPart) {
    begin_fetch(batch, command, merger_->take_answered(), now);
    return true;
  }
  finish(batch, pending, whole->status, whole->bytes, now);
  hand_over(now);  // the next answer takes the place of this one
  merger_->release();
  return true;
}

void Client::Impl::finish(Batch& batch, Pending& pending, CommandStatus status,
                          std::span<const std::byte> reply, Nanos now) {
  pending.done = true;
  --batch.left;
  if (merger_ != nullptr) merger_->forget({batch.sequence, index_of(batch, pending)});
  if (pending.kind == Kind::kPiece) return on_piece(pending, status, now);
  // A command that was perhaps executed before, in an earlier value or in this one under another
  // coordinator: that its session is gone by now does not say that it was not; nor, of one in an
  // earlier value, that it came too late this time.
  const bool read = Reader::reads(batch.sequence);
  const bool again = batch.reordered || (!read && proposer_.repeated(batch.sequence));
  if (!DEFECT(kRefusalBelieved) && ((again && status == CommandStatus::kNoSuchSession) ||
                                    (batch.reordered && status == CommandStatus::kStaleSequence))) {
    if (status == CommandStatus::kNoSuchSession) mark_expired(sessions_[pending.session]);
    status = CommandStatus::kOutcomeUnknown;
    reply = {};
  }
  if (pending.kind != Kind::kCommand) return finish_own(pending, status, reply);
  ClientSession& session = sessions_[pending.session];
  if (pending.sequence == 0) {
    session.on_read_answered();
  } else if (status == CommandStatus::kOutcomeUnknown) {
    session.give_up(pending.sequence);
  } else {
    session.on_answered(pending.sequence);
  }
  note_ended(pending.stream, read);
  if (status == CommandStatus::kNoSuchSession) mark_expired(session);
  --outstanding_;
  if (status == CommandStatus::kOutcomeUnknown) {
    counters_[ClientCounter::kOutcomeUnknown].add();
  } else {
    note_seen(batch, pending.stream);
    counters_[ClientCounter::kCompletions].add();
    latency_.record(static_cast<std::uint64_t>(now - pending.submitted));
  }
  const bool stale = batch.stale && batch.from != consensus::kLatest;
  completions_.push_back({pending.tag, SessionHandle{pending.session}, status, reply,
                          now - pending.submitted, stale ? batch.as_of : consensus::Instance{}});
  if (session.closing) sessions_.release_if_done(pending.session);
}

/// The end of one of the client's own commands.
void Client::Impl::finish_own(const Pending& pending, CommandStatus status,
                              std::span<const std::byte> reply) {
  ClientSession& session = sessions_[pending.session];
  if (pending.kind == Kind::kKeepAlive) {
    if (status == CommandStatus::kNoSuchSession) mark_expired(session);
    return;
  }
  session.requested = false;
  if (pending.kind == Kind::kClose) {
    sessions_.release_if_done(pending.session);
    return;
  }
  if (status == CommandStatus::kOk && reply.size() == sizeof(session.id)) {
    std::memcpy(&session.id, reply.data(), sizeof session.id);
    session.state = session.closing ? SessionState::kClosed : SessionState::kReady;
    if (session.closing) sessions_.ask_for_command(pending.session);
  } else if (status == CommandStatus::kOutcomeUnknown) {
    sessions_.ask_for_command(pending.session);  // under the same number: opened once at most
  } else {
    session.state = session.closing ? SessionState::kClosed : SessionState::kRefused;
    session.id = 0;
    if (session.closing) sessions_.release_if_done(pending.session);
  }
}

void Client::Impl::hand_over(Nanos now) {
  if (completions_.empty()) return;
  sink_.on_completions(completions_, now);
  completions_.clear();
}

void Client::Impl::check_deadlines(Nanos now) {
  const bool stood = std::exchange(stood_, false);
  if (now < next_deadline_) return;
  next_deadline_ = kNever;
  const std::uint64_t next = proposer_.next_sequence();
  for (std::uint64_t sequence = next - proposer_.outstanding(); sequence < next; ++sequence) {
    if (proposer_.outstanding(sequence)) expire(at(sequence), stood, now);
  }
  if (used_ != 0) expire(filling(), stood, now);
  for (std::uint64_t left = reads_ != nullptr ? reads_->reader.places_used() : 0; left != 0;
       left &= left - 1) {
    expire(reads_->batches[static_cast<std::size_t>(std::countr_zero(left))], stood, now);
  }
}

/// `stood`: this client did not run for long, and perhaps nobody did. Then answers are about to
/// come, for which there was no time before.
void Client::Impl::expire(Batch& batch, bool stood, Nanos now) {
  if (batch.deadline <= now) {
    batch.deadline = kNever;
    const bool sent = batch.sequence != proposer_.next_sequence() &&
                      (reads_ == nullptr || batch.sequence != reads_->filling);
    for (std::uint32_t i = 0; i < batch.count; ++i) {
      Pending& pending = batch.commands[i];
      if (pending.done) continue;
      if (stood && pending.deadline <= now && !std::exchange(pending.spared, true)) {
        pending.deadline = now + kSparedFor;
      }
      if (pending.deadline <= now) {
        finish(batch, pending, CommandStatus::kOutcomeUnknown, {}, now);
      } else {
        batch.deadline = std::min(batch.deadline, pending.deadline);
      }
    }
    if (batch.left == 0 && sent) drop_batch(batch);
    const Nanos rest = batch.deadline;
    hand_over(now);
    next_deadline_ = std::min(next_deadline_, rest);
    return;
  }
  next_deadline_ = std::min(next_deadline_, batch.deadline);
}

/// A batch that every replica was asked about twice, in vain, is put into the order again: what was
/// executed is answered from the cached answers there, and reads are read anew. One after the
/// other: what was not executed, for something before it was given up, is to come in its order now.
/// The last place is the oldest one's: places are free only once that is answered.
void Client::Impl::check_unanswered(Nanos now) {
  if (proposer_.outstanding() == 0 || now < check_unanswered_at_) return;
  check_unanswered_at_ = now + kCheckUnanswered;
  const std::uint32_t asked = 2 * proposer_.answerers();
  const std::uint64_t next = proposer_.next_sequence();
  const std::uint64_t oldest = next - proposer_.outstanding();
  for (std::uint64_t sequence = oldest; sequence < next; ++sequence) {
    if (!proposer_.outstanding(sequence)) continue;
    if (proposer_.queries_unanswered(sequence) < asked || now < at(sequence).reorder_at) return;
    if (proposer_.reply_is_arriving(sequence, now)) return;
    if (awaits_replier(at(sequence), now)) continue;
    if (used_ != 0) {
      if (!may_propose()) return;
      propose_batch(now);
    }
    const std::size_t places = batches_.size() - (sequence == oldest ? 0 : 1);
    if (!proposer_.can_propose() || !begin_batch(places, now)) return;
    reorder(at(sequence), now);
  }
}

/// Whether a reply that others did not keep may still come. A dead replica is tried now and then,
/// and is to hold the client up only once.
bool Client::Impl::awaits_replier(const Batch& batch, Nanos now) {
  if (batch.executed_at == 0) return false;
  const std::uint16_t replier = replier_of(batch.bytes, 0);
  if (now - batch.executed_at >= kReplierPatience) gone_[replier] = true;
  return !gone_[replier];
}

/// What was answered or given up since a command was sent does not hold it up any more. Perhaps it
/// was not executed yet, and what was sent after it comes before it now: see ClientSession.
CommandHeader Client::Impl::renew(const CommandHeader& header, const Pending& pending) {
  CommandHeader renewed = header;
  if (pending.kind != Kind::kCommand) return renewed;
  ClientSession& session = sessions_[pending.session];
  if (pending.sequence == 0) {  // nothing waits for a read
    const std::uint16_t number = header.acked_distance & (kNoWriteAwaited - 1u);
    renewed.acked_distance = session.read_place(header.sequence, number);
    return renewed;
  }
  session.settling = true;
  renewed.acked_distance = session.acked_distance(pending.sequence);
  return renewed;
}

void Client::Impl::reorder(Batch& batch, Nanos now) {
  counters_[ClientCounter::kReordered].add();
  copy_unanswered(batch, now);
  batch.left = 0;
  drop_batch(batch);
  propose_batch(now);
}

dataplane::Slice Client::Impl::unpacked(const Batch& batch) {
  const bool packed = BatchUnpacker::packed(batch.bytes.bytes());
  return packed ? unpacker_->unpack(batch.bytes.bytes()) : batch.bytes;
}

/// Copies the commands that have no answer into the batch being filled, which is empty.
void Client::Impl::copy_unanswered(const Batch& batch, Nanos now) {
  const dataplane::Slice whole = unpacked(batch);
  const std::byte* from = whole.data() + sizeof(BatchHeader);
  for (std::uint32_t i = 0; i < batch.count; ++i) {
    const auto& header = *reinterpret_cast<const CommandHeader*>(from);
    if (!batch.commands[i].done) {
      if (Reader::reads(batch.sequence)) {
        note_ended(batch.commands[i].stream, true);
        note_submitted(batch.commands[i].stream, false);
      }
      std::span<std::byte> body;
      *append(renew(header, batch.commands[i]), body) = batch.commands[i];
      std::memcpy(body.data(), from + sizeof header, body.size());
      if (merger_ != nullptr) {
        merger_->move({batch.sequence, i}, {filling().sequence, filling().count - 1});
      }
    }
    from += command_bytes(header.bytes);
  }
  filling().reordered = true;
  filling().reorder_at = now + std::min(now - batch.commands[0].submitted, kReorderWaitMax);
  filling().deadline = batch.deadline;
}

void Client::Impl::send_session_commands(Nanos now) {
  for (; sessions_.any_asked(); sessions_.drop_next()) {
    const std::uint32_t index = sessions_.next();
    ClientSession& session = sessions_[index];
    // Asks again when that is answered, or the long command is on its way.
    if (session.requested || session.gathering) continue;
    if (session.state == SessionState::kOpening) {
      const OpenSession body{static_cast<std::uint8_t>(SystemCommand::kOpenSession), 1,
                             session.reply_bytes, session.window};
      if (!send_own(index, Kind::kOpen, std::as_bytes(std::span{&body, 1}), now)) return;
    } else if (session.closing && session.id != 0) {
      CloseSession body{};
      body.head.kind = static_cast<std::uint8_t>(SystemCommand::kCloseSession);
      body.session = session.id;
      if (!send_own(index, Kind::kClose, std::as_bytes(std::span{&body, 1}), now)) return;
      session.id = 0;
    } else {
      continue;
    }
    session.requested = true;
  }
}

bool Client::Impl::send_own(std::uint32_t index, Kind kind, std::span<const std::byte> content,
                            Nanos now) {
  const auto bytes = static_cast<std::uint32_t>(content.size());
  if (!make_room(command_bytes(bytes), now)) return false;
  const ClientSession& session = sessions_[index];
  CommandHeader header{};
  header.sequence = kind == Kind::kOpen ? session.opener_sequence : 0;
  if (kind == Kind::kKeepAlive) {
    header.session = session.id;
    header.sequence = session.next;
    header.acked_distance = session.acked_distance(session.next);
  }
  header.bytes = bytes;
  header.service = kSystemService;
  std::span<std::byte> body;
  Pending* pending = append(header, body);
  std::memcpy(body.data(), content.data(), bytes);
  *pending = {0, 0, now, now + options_.deadline, index, kind, false};
  Batch& batch = filling();
  batch.deadline = std::min(batch.deadline, pending->deadline);
  next_deadline_ = std::min(next_deadline_, pending->deadline);
  return true;
}

/// A round over all sessions takes an eighth of the time after which one is kept alive.
void Client::Impl::keep_sessions_alive(Nanos now) {
  if (now < keep_alive_at_) return;
  SystemHead body{};
  body.kind = static_cast<std::uint8_t>(SystemCommand::kKeepAlive);
  const std::uint32_t end = std::min(keep_alive_next_ + kSessionsPerTurn, sessions_.size());
  for (; keep_alive_next_ < end; ++keep_alive_next_) {
    ClientSession& session = sessions_[keep_alive_next_];
    if (session.state != SessionState::kReady || now - session.last_write < options_.keepalive) {
      continue;
    }
    if (!send_own(keep_alive_next_, Kind::kKeepAlive, std::as_bytes(std::span{&body, 1}), now)) {
      keep_alive_at_ = now + kKeepAliveAgain;
      return;
    }
    session.last_write = now;
    counters_[ClientCounter::kKeepAlives].add();
  }
  if (keep_alive_next_ == sessions_.size()) keep_alive_next_ = 0;
  const Nanos turns = (sessions_.size() + kSessionsPerTurn - 1) / kSessionsPerTurn;
  keep_alive_at_ = now + options_.keepalive / 8 / turns;
}

}  // namespace annulus::statemachine
