// The client's long commands: bodies that fit no value go to the cluster in pieces, and then the
// command that executes them.
#include <algorithm>
#include <cstring>
#include <utility>

#include "statemachine/client/client_impl.h"

namespace annulus::statemachine {

namespace {

// Of one command at a time: the window is for others, too.
constexpr std::uint32_t kPiecesInFlight = 8;
// When no batch could be started.
constexpr Nanos kLongAgain = 2 * kMillisecond;
// When the cluster has no room for one: at first, and at most. Each question is a whole piece.
constexpr Nanos kRoomAgain = 5 * kMillisecond;
constexpr Nanos kRoomAgainMax = 200 * kMillisecond;
// Segments hold several of these, whatever a value may be.
constexpr std::uint32_t kPieceBytesMax = 65'536;

std::uint32_t pieces_of(std::uint32_t bytes, std::uint32_t piece_bytes) {
  return (bytes + piece_bytes - 1) / piece_bytes;
}

}  // namespace

/// As much as fits a value with nothing else in it, or less.
std::uint32_t Client::Impl::piece_bytes() const {
  constexpr std::uint32_t kPieceHeadsBytes =
      sizeof(BatchHeader) + sizeof(CommandHeader) + sizeof(PieceHead);
  return std::min((options_.value_bytes_max - kPieceHeadsBytes) & ~7u, kPieceBytesMax);
}

SubmitOutcome Client::Impl::submit_long(std::uint32_t index, std::uint8_t service,
                                        std::uint32_t body_bytes, std::uint64_t tag, Nanos now,
                                        std::span<std::byte>& body, Nanos deadline,
                                        std::uint32_t stream) {
  if (long_bytes_ != 0 && long_bytes_ + body_bytes > options_.long_bytes) {
    counters_[ClientCounter::kSubmitBusy].add();
    return SubmitOutcome::kBusy;
  }
  ClientSession& session = sessions_[index];
  Long& one = long_[++longs_];
  const Nanos due = now + (deadline != 0 ? deadline : options_.deadline);
  one.command = {tag,   session.take_sequence(), now, due, index, Kind::kCommand, false, false,
                 stream};
  note_submitted(stream, false);
  one.service = service;
  one.bytes = body_bytes;
  one.body = std::make_unique_for_overwrite<std::byte[]>(body_bytes);
  body = {one.body.get(), body_bytes};
  long_bytes_ += body_bytes;
  session.gathering = true;
  note_activity(session, now);
  ++outstanding_;
  counters_[ClientCounter::kLongCommands].add();
  return SubmitOutcome::kAccepted;
}

/// Goes on with all of them as far as the window lets it; returns when to look again.
Nanos Client::Impl::send_long(Nanos now) {
  Nanos due = kNever;
  for (auto at = long_.begin(); at != long_.end();) {
    const auto here = at++;
    Long& one = here->second;
    if (one.command.deadline <= now) {
      end_long(here, CommandStatus::kNotSent, now);
      continue;
    }
    due = std::min(due, one.command.deadline);
    if (one.again_at > now) {
      due = std::min(due, one.again_at);
      continue;
    }
    if (!send_pieces(here->first, one, now)) {
      due = std::min(due, now + kLongAgain);
      continue;
    }
    if (one.kept < pieces_of(one.bytes, piece_bytes()) && !DEFECT(kCommandBeforePieces)) continue;
    if (send_gathered(one, now)) {
      forget_long(here);
    } else {
      due = std::min(due, now + kLongAgain);
    }
  }
  hand_over(now);
  return due;
}

/// The first piece goes alone: with it the cluster takes the room for all. False when no batch can
/// be started.
bool Client::Impl::send_pieces(std::uint64_t id, Long& one, Nanos now) {
  const std::uint32_t bytes_each = piece_bytes();
  const std::uint32_t pieces = pieces_of(one.bytes, bytes_each);
  while (one.sent < pieces && one.in_flight < (one.kept == 0 ? 1 : kPiecesInFlight)) {
    const std::uint32_t offset = one.sent * bytes_each;
    const std::uint32_t bytes = std::min(bytes_each, one.bytes - offset);
    const auto body_bytes = static_cast<std::uint32_t>(sizeof(PieceHead) + bytes);
    if (!make_room(command_bytes(body_bytes), now)) return false;
    const ClientSession& session = sessions_[one.command.session];
    std::span<std::byte> body;
    Pending* pending = append({.session = session.id,
                               .sequence = one.command.sequence,
                               .bytes = body_bytes,
                               .acked_distance = session.acked_distance(one.command.sequence),
                               .service = kSystemService,
                               .flags = 0},
                              body);
    const PieceHead head{
        static_cast<std::uint8_t>(SystemCommand::kPiece), {}, one.bytes, bytes_each, one.sent};
    std::memcpy(body.data(), &head, sizeof head);
    std::memcpy(body.data() + sizeof head, one.body.get() + offset, bytes);
    *pending = {
        id,   one.command.sequence, now, one.command.deadline, one.command.session, Kind::kPiece,
        false};
    Batch& batch = filling();
    batch.deadline = std::min(batch.deadline, pending->deadline);
    next_deadline_ = std::min(next_deadline_, pending->deadline);
    ++one.sent;
    ++one.in_flight;
    counters_[ClientCounter::kPieces].add();
  }
  return true;
}

/// All pieces are kept: the command itself goes the way of every other.
bool Client::Impl::send_gathered(Long& one, Nanos now) {
  if (!make_room(command_bytes(sizeof(LongHead)), now)) return false;
  ClientSession& session = sessions_[one.command.session];
  std::span<std::byte> body;
  Pending* pending = append({.session = session.id,
                             .sequence = one.command.sequence,
                             .bytes = sizeof(LongHead),
                             .acked_distance = session.acked_distance(one.command.sequence),
                             .service = kSystemService,
                             .flags = 0},
                            body);
  const LongHead head{static_cast<std::uint8_t>(SystemCommand::kLong), one.service, {}, one.bytes};
  std::memcpy(body.data(), &head, sizeof head);
  *pending = one.command;
  follow_reads(one.command.stream);
  Batch& batch = filling();
  if (merger_ != nullptr) {
    merger_->keep_body({batch.sequence, batch.count - 1}, one.service, std::move(one.body),
                       one.bytes);
  }
  batch.deadline = std::min(batch.deadline, pending->deadline);
  next_deadline_ = std::min(next_deadline_, pending->deadline);
  return true;
}

void Client::Impl::on_piece(const Pending& pending, CommandStatus status, Nanos now) {
  const auto at = long_.find(pending.tag);
  if (at == long_.end()) return;
  Long& one = at->second;
  --one.in_flight;
  if (status == CommandStatus::kOk) {
    ++one.kept;
  } else if (status == CommandStatus::kNoSpace) {
    one.sent = 0;  // it was the first
    one.again_after = std::clamp(2 * one.again_after, kRoomAgain, kRoomAgainMax);
    one.again_at = now + one.again_after;
  } else if (status == CommandStatus::kMalformed && one.bytes > kBodyBytesMaxAtLevel1) {
    end_long(at, CommandStatus::kTooLarge, now);
  } else {
    // Without all of its pieces it was and will be executed by nobody.
    end_long(at, status == CommandStatus::kOutcomeUnknown ? CommandStatus::kNotSent : status, now);
  }
}

void Client::Impl::forget_long(std::map<std::uint64_t, Long>::iterator at) {
  const std::uint32_t index = at->second.command.session;
  long_bytes_ -= at->second.bytes;
  long_.erase(at);
  sessions_[index].gathering = false;
  if (sessions_[index].closing) sessions_.ask_for_command(index);
}

void Client::Impl::end_long(std::map<std::uint64_t, Long>::iterator at, CommandStatus status,
                            Nanos now) {
  const Pending command = at->second.command;
  forget_long(at);
  ClientSession& session = sessions_[command.session];
  session.give_up(command.sequence);
  note_ended(command.stream, false);
  if (status == CommandStatus::kNoSuchSession && session.state == SessionState::kReady) {
    session.state = SessionState::kExpired;
  }
  --outstanding_;
  counters_[ClientCounter::kCompletions].add();
  completions_.push_back(
      {command.tag, SessionHandle{command.session}, status, {}, now - command.submitted});
  if (session.closing) sessions_.release_if_done(command.session);
}

}  // namespace annulus::statemachine
