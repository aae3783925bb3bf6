#include "statemachine/client/long_command_sender.h"

#include <algorithm>
#include <utility>

#include "dataplane/defect.h"

namespace annulus::statemachine {
namespace {

/// This limit for each command leaves room in the window for other commands.
constexpr std::uint32_t kPiecesInFlight = 8;
/// The wait after no batch could be started.
constexpr Nanos kLongAgain = 2 * kMillisecond;
/// The first and the longest wait while the cluster has no room. Each retry sends a whole piece.
constexpr Nanos kRoomAgain = 5 * kMillisecond;
constexpr Nanos kRoomAgainMax = 200 * kMillisecond;
/// A segment holds several pieces of this size, however large a value may be.
constexpr std::uint32_t kPieceBytesMax = 65'536;

}  // namespace

std::span<std::byte> LongCommandSender::add(const PendingCommand& command, std::uint8_t service,
                                            std::uint32_t bytes) {
  constexpr std::uint32_t kPieceOverhead =
      sizeof(BatchHeader) + sizeof(CommandHeader) + sizeof(PieceHead);
  const std::uint32_t fitting = (context_.options.value_bytes_max - kPieceOverhead) & ~7u;
  LongCommand& added = commands_[++tag_last_];
  added = {command, service, consensus::Pieces{bytes, std::min(fitting, kPieceBytesMax)},
           std::make_unique_for_overwrite<std::byte[]>(bytes)};
  bytes_ += bytes;
  sessions_[command.session].sends_pieces = true;
  context_.count(ClientCounter::kLongCommands);
  return {added.body.get(), bytes};
}

Nanos LongCommandSender::poll(Nanos now) {
  Nanos due = kNever;
  for (auto next = commands_.begin(); next != commands_.end();) {
    const auto at = next++;
    LongCommand& command = at->second;
    if (command.pending.deadline <= now) {
      fail(at, CommandStatus::kNotSent, now);
      continue;
    }
    due = std::min(due, command.pending.deadline);
    const bool is_stored = command.stored >= command.pieces.count() || DEFECT(kCommandBeforePieces);
    if (command.retry_at > now) {
      due = std::min(due, command.retry_at);
    } else if (!send_pieces(at->first, command, now) || (is_stored && !send_command(at, now))) {
      due = std::min(due, now + kLongAgain);
    }
  }
  completions_.hand_over(now);
  return due;
}

/// The first piece goes alone, because it makes the cluster reserve room for all. Returns false if
/// no batch can be started.
bool LongCommandSender::send_pieces(std::uint64_t tag, LongCommand& command, Nanos now) {
  const PendingCommand& whole = command.pending;
  const consensus::Pieces& pieces = command.pieces;
  const PendingCommand piece{
      tag, whole.sequence, now, whole.deadline, whole.session, 0, PendingCommand::Kind::kPiece};
  const CommandHeader header = sessions_[whole.session].system_header(whole.sequence);
  const std::uint32_t window = command.stored == 0 ? 1 : kPiecesInFlight;
  for (; command.sent < pieces.count() && command.in_flight < window; ++command.sent) {
    const PieceHead head{
        raw(SystemCommand::kPiece), {}, pieces.bytes, pieces.piece_bytes, command.sent};
    const auto bytes = pieces.piece(command.body.get(), command.sent);
    if (!sender_.add_system_command(header, head, bytes, piece, now)) return false;
    ++command.in_flight;
    context_.count(ClientCounter::kPieces);
  }
  return true;
}

/// From here on the command is in a batch like any other. Returns false if none can be started.
bool LongCommandSender::send_command(Commands::iterator at, Nanos now) {
  LongCommand& command = at->second;
  const PendingCommand& pending = command.pending;
  const CommandHeader header = sessions_[pending.session].system_header(pending.sequence);
  const LongHead head{raw(SystemCommand::kLong), command.service, {}, command.pieces.bytes};
  if (!sender_.add_system_command(header, head, {}, pending, now)) return false;
  sender_.reads().await_reads_of(pending.stream);
  if (context_.merger != nullptr) {
    const PendingBatch& batch = *sender_.builder().batch();
    context_.merger->keep_body({batch.sequence, batch.count() - 1}, command.service,
                               std::move(command.body), command.pieces.bytes);
  }
  erase(at);
  return true;
}

void LongCommandSender::on_piece_ended(const PendingCommand& piece, CommandStatus status,
                                       Nanos now) {
  const auto at = commands_.find(piece.tag);
  if (at == commands_.end()) return;
  LongCommand& command = at->second;
  --command.in_flight;
  if (status == CommandStatus::kOk) {
    ++command.stored;
  } else if (status == CommandStatus::kNoSpace) {
    command.sent = 0;  // Only the first piece can be refused for lack of room.
    command.backoff = std::clamp(2 * command.backoff, kRoomAgain, kRoomAgainMax);
    command.retry_at = now + command.backoff;
  } else if (status == CommandStatus::kMalformed && command.pieces.bytes > kBodyBytesMaxAtLevel1) {
    fail(at, CommandStatus::kTooLarge, now);
  } else {
    // No replica executes a command that lacks a piece, so its outcome is known.
    fail(at, status == CommandStatus::kOutcomeUnknown ? CommandStatus::kNotSent : status, now);
  }
}

void LongCommandSender::erase(Commands::iterator at) {
  const std::uint32_t session = at->second.pending.session;
  bytes_ -= at->second.pieces.bytes;
  commands_.erase(at);
  sessions_[session].sends_pieces = false;
  if (sessions_[session].closing) sessions_.enqueue(session);
}

void LongCommandSender::fail(Commands::iterator at, CommandStatus status, Nanos now) {
  const PendingCommand pending = at->second.pending;
  erase(at);
  completions_.fail_unsent(pending, status, now);
}

}  // namespace annulus::statemachine
