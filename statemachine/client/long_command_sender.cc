#include "statemachine/client/long_command_sender.h"

#include <algorithm>
#include <utility>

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

/// A batch with a piece ends within whole frames. If it were a little longer than one frame, every
/// receiver would have to copy and hash it once more.
std::uint32_t piece_batch_bytes_max(const ClientContext& context) {
  const std::uint32_t frame_bytes = consensus::fragment_bytes(context.transport.frame_bytes_max());
  const std::uint32_t bytes = context.options.value_bytes_max;
  return bytes > frame_bytes ? bytes - bytes % frame_bytes : bytes;
}

/// Pieces of equal size leave room in their batches, so short commands need no batch of their own.
consensus::Pieces cut_body(std::uint32_t bytes, const ClientContext& context) {
  constexpr std::uint32_t kOverhead =
      sizeof(BatchHeader) + sizeof(CommandHeader) + sizeof(PieceHead);
  const std::uint32_t fitting = (piece_batch_bytes_max(context) - kOverhead) & ~7U;
  const std::uint32_t count = consensus::Pieces{bytes, std::min(fitting, kPieceBytesMax)}.count();
  return {bytes, std::max(padded((bytes + count - 1) / count), kPieceBytesLeast)};
}

}  // namespace

std::span<std::byte> LongCommandSender::add(const PendingCommand& command, std::uint8_t service,
                                            std::uint32_t bytes) {
  LongCommand& added = commands_[++tag_last_];
  added = {command, service, cut_body(bytes, context_),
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
    const bool is_stored = command.stored >= command.pieces.count();
    if (command.retry_at > now) {
      due = std::min(due, command.retry_at);
    } else if (!send_pieces(at->first, command, now) || (is_stored && !send_command(at, now))) {
      due = std::min(due, now + kLongAgain);
    }
  }
  completions_.hand_over(now);
  return due;
}

/// Any piece makes the cluster reserve room for all. After a refusal, only one piece is sent until
/// there is room. Returns false if no batch can be started.
bool LongCommandSender::send_pieces(std::uint64_t tag, LongCommand& command, Nanos now) {
  const PendingCommand& whole = command.pending;
  const consensus::Pieces& pieces = command.pieces;
  PendingCommand piece{
      tag, whole.sequence, now, whole.deadline, whole.session, 0, PendingCommand::Kind::kPiece};
  // A group that is down finds the pieces in the log later.
  piece.needed_partitions =
      static_cast<std::uint16_t>(raw(context_.groups.all()) & ~raw(context_.groups.down()));
  const CommandHeader header = sessions_[whole.session].system_header(whole.sequence);
  const bool was_refused = command.backoff != 0;
  const std::uint32_t window = was_refused && command.stored == 0 ? 1 : kPiecesInFlight;
  for (; command.sent < pieces.count() && command.in_flight < window; ++command.sent) {
    const PieceHead head{
        raw(SystemCommand::kPiece), {}, pieces.bytes, pieces.piece_bytes, command.sent};
    const auto bytes = pieces.piece(command.body.get(), command.sent);
    const std::uint32_t unused = context_.options.value_bytes_max - piece_batch_bytes_max(context_);
    const std::uint32_t needed = command_bytes(sizeof head) + pieces.size(command.sent) + unused;
    if (!sender_.make_room(needed, now)) return false;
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
    PendingBatch& batch = *sender_.builder().batch();
    batch.commands.back().needed_partitions = static_cast<std::uint16_t>(context_.groups.needs(
        pending.place, command.service, {command.body.get(), command.pieces.bytes}));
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
    command.sent = command.stored = command.in_flight = 0;
    command.backoff = std::clamp(2 * command.backoff, kRoomAgain, kRoomAgainMax);
    command.retry_at = now + command.backoff;
    // It starts again under a new tag, so that answers to its other pieces are not counted twice.
    auto renamed = commands_.extract(at);
    renamed.key() = ++tag_last_;
    commands_.insert(std::move(renamed));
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
