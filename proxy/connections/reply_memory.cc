#include "proxy/connections/reply_memory.h"

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kPendingMax = 1'024;
/// Every connection may hold this much, but at most a kOrdinaryPart of the free memory, so that
/// something is left for clients that read. It also limits the replies in flight, so that no
/// connection waits long behind those of another.
constexpr std::uint64_t kOrdinaryRoom = 1u << 20;
constexpr std::uint64_t kOrdinaryPart = 8;
constexpr std::uint32_t kReplyUnitBytes = 4'096;
/// A reply with many values is expected to have at least this part of its greatest size.
constexpr std::uint32_t kLongReplyGuess = 16;
/// Stalled clients are closed to keep this part of the half for late readers free.
constexpr std::uint32_t kSparePart = 8;
/// Paused connections resume when this part of all memory has become free.
constexpr std::uint32_t kResumePart = 32;
/// A thread reports its use in steps of this part of the memory, so that it rarely has to.
constexpr std::uint32_t kReportedPart = 256;

}  // namespace

/// A connection's commands are taken while its unread replies stay below this. Half of the memory
/// is for clients that send before they read, and each may hold as much of it as it leaves free.
std::uint64_t ReplyMemory::unread_bytes_max() const {
  const std::uint64_t free = free_bytes();
  const std::uint64_t half = chunks_.total_bytes() / 2;
  return std::max(free > half ? free - half : 0, std::min(kOrdinaryRoom, free / kOrdinaryPart));
}

void ReplyMemory::share_usage() {
  if (state_.shared.threads.size() == 1) return;
  std::atomic<std::uint32_t>& all = state_.shared.reply_chunks_used;
  const std::uint32_t step = std::max(chunks_.count() / kReportedPart, 1U);
  const std::uint32_t used = (chunks_.count() - chunks_.available()) / step * step;
  if (used != reported_chunks_) all += used - reported_chunks_;  // A decrease wraps around.
  reported_chunks_ = used;
  used_by_others_ = all.load(std::memory_order_relaxed) - used;
}

bool ReplyMemory::is_short() const {
  const std::uint32_t half = chunks_.count() / 2;
  return free_chunks() < half + half / kSparePart;
}

bool ReplyMemory::admits_command(Connection& connection) {
  const std::uint64_t pending = connection.pending;
  const std::uint64_t part = free_bytes() / kOrdinaryPart;
  const std::uint64_t expected =
      std::max(pending * connection.reply_bytes_expected,
               std::uint64_t{connection.pending_units} * kReplyUnitBytes);
  // Replies that were short so far may be as long as the longest value from now on.
  const bool few = pending < kPendingMax && pending * longest_value_ <= part &&
                   expected <= std::min(kOrdinaryRoom, part);
  const bool room = connection.out.bytes() + expected <= unread_bytes_max();
  if ((few && room) || (pending == 0 && connection.out.empty())) return true;
  if (!room && connection.write_blocked) {
    state_.counters[ProxyCounter::kPausedOutput].add();
    if (!connection.queued.paused) paused_free_ = std::min(paused_free_, free_chunks());
    paused_.push(connection);
  }
  return false;
}

/// The reply must leave a quarter of the memory to others. As RESP it may be twice as long.
bool ReplyMemory::fits_long_reply(const Connection& connection, std::uint64_t bytes) const {
  const std::uint64_t all = chunks_.total_bytes();
  return (connection.out.empty() || connection.out.bytes() + 2 * bytes <= unread_bytes_max()) &&
         free_bytes() >= all / 4 + std::min(2 * bytes, all * 5 / 8);
}

bool ReplyMemory::is_too_slow(const Connection& connection, std::size_t message_bytes) const {
  // Copies of a long message must leave memory for the replies of other clients.
  if (free_chunks() / 2 < message_bytes / Chunk::kBytes) return true;
  const bool is_pressed = connection.write_blocked && is_short();
  return connection.out.bytes() > kSubscriberOutputBytesMax / (is_pressed ? 32 : 1);
}

std::uint8_t ReplyMemory::reply_units(const Connection& connection, std::uint32_t bytes_max) {
  if (bytes_max <= 2 * kOrdinaryValueBytes) return 0;
  const std::uint32_t bytes =
      std::max(std::min(bytes_max, connection.long_bytes_expected), bytes_max / kLongReplyGuess);
  return static_cast<std::uint8_t>(std::min(bytes / kReplyUnitBytes + 1, 255u));
}

void ReplyMemory::note_reply(Connection& connection, std::uint8_t units, std::size_t reply_bytes) {
  const auto bytes = static_cast<std::uint32_t>(reply_bytes) + 16;
  if (units > 0) {
    connection.long_bytes_expected =
        std::max(bytes, connection.long_bytes_expected - connection.long_bytes_expected / 4);
  } else {
    connection.reply_bytes_expected =
        std::max(bytes, connection.reply_bytes_expected - connection.reply_bytes_expected / 16);
    note_value(bytes);
  }
}

void ReplyMemory::note_stall(Connection& connection, Nanos now) {
  if (connection.queued.stalled) return;
  stalled_.push(connection);
  stalls_[connection.index] = {now, connection.id, connection.bytes_delivered()};
}

Nanos ReplyMemory::deadline() const {
  if (stalled_.empty() || !is_short()) return kNever;
  return stalls_[stalled_.front().index].since + state_.options.output_stall;
}

/// While memory is short, this closes a client that has read nothing for long. It closes only one
/// in a turn, because the memory comes back when the connection is freed.
void ReplyMemory::close_stalled(Nanos now) {
  while (!stalled_.empty() && is_short()) {
    Connection& connection = stalled_.front();
    const Stall stall = stalls_[connection.index];
    const bool blocked = connection.open() && connection.write_blocked;
    const bool same = blocked && connection.id == stall.id;
    if (same && now - stall.since < state_.options.output_stall) return;
    stalled_.pop();
    if (same && !connection.keep_unread && connection.bytes_delivered() == stall.bytes_delivered) {
      return connections_.abort(connection, ProxyCounter::kCloseOutputStalled);
    }
    if (blocked) note_stall(connection, now);  // It has read something, or is another client.
  }
}

void ReplyMemory::resume_paused() {
  if (paused_.empty()) return;
  const std::uint32_t free = free_chunks();
  if (free < paused_free_ + chunks_.count() / kResumePart) {
    paused_free_ = std::min(paused_free_, free);
    return;
  }
  paused_free_ = free;
  while (!paused_.empty()) {
    Connection& connection = paused_.pop();
    if (connection.takes_commands()) connections_.ready().push(connection);
  }
}

}  // namespace annulus::proxy
