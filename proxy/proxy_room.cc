// Reply memory: how much of it each connection may hold, who waits for it, and who gives way.
//
// Clients may send all they have before they read the first reply, or read late: nobody is closed
// for being slow. A connection whose replies fill its room is not read any further, as TCP does it.
#include <linux/sockios.h>
#include <sys/ioctl.h>

#include <algorithm>

#include "proxy/proxy.h"

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kPendingMax = 1'024;
/// Room that every connection has, as long as it is less than its part of the memory that is free:
/// however many do not read, something is left for those that do. Also how much of replies may be
/// outstanding, so that nobody waits long behind another one's.
constexpr std::uint64_t kOrdinaryRoom = 1u << 20;
constexpr std::uint64_t kOrdinaryPart = 8;
/// A reply with many values is taken for no shorter than this part of the longest that it can be.
constexpr std::uint32_t kLongReplyGuess = 16;
/// Of the half for clients that read late, this part is kept free by closing some of them,
constexpr std::uint32_t kSparePart = 8;
/// and when this part of all came free, those that wait for room are looked at again.
constexpr std::uint32_t kResumePart = 32;

/// Bytes that the client's side has taken: what the kernel still holds here has gone nowhere.
std::uint64_t bytes_read(const Connection& connection) {
  int held = 0;
  if (ioctl(connection.descriptor, SIOCOUTQ, &held) != 0) held = 0;
  return connection.bytes_sent - static_cast<std::uint64_t>(held);
}

}  // namespace

/// Bytes of unread replies up to which a connection's commands are taken. Half of the memory is for
/// clients that send before they read: each may hold as much of it as it leaves free.
std::uint64_t Proxy::reply_room() const {
  const std::uint64_t free = std::uint64_t{chunks_.available()} * Chunk::kBytes;
  const std::uint64_t half = std::uint64_t{chunks_.count()} * Chunk::kBytes / 2;
  return std::max(free > half ? free - half : 0, std::min(kOrdinaryRoom, free / kOrdinaryPart));
}

bool Proxy::room_is_short() const {
  const std::uint32_t half = chunks_.count() / 2;
  return chunks_.available() < half + half / kSparePart;
}

/// What to expect of a reply that likely has at most `bytes_max`, in Slot::kReplyUnit; 0 if that is
/// no more than one value or two. Nothing is known of a connection's first ones, so that few are
/// outstanding then; nor do short ones promise that the next is not longer.
std::uint8_t Proxy::long_reply_units(const Connection& connection, std::uint32_t bytes_max) {
  if (bytes_max <= 2 * kOrdinaryValueBytes) return 0;
  const std::uint32_t bytes =
      std::max(std::min(bytes_max, connection.long_bytes_expected), bytes_max / kLongReplyGuess);
  return static_cast<std::uint8_t>(std::min(bytes / Slot::kReplyUnit + 1, 255u));
}

bool Proxy::may_take_command(Connection& connection) {
  if (connection.parked) return false;
  if (connection.settling) {
    if (connection.pending > 0) return false;
    connection.settling = false;
  }
  const std::uint64_t part = std::uint64_t{chunks_.available()} * Chunk::kBytes / kOrdinaryPart;
  const std::uint64_t expected =
      std::max(std::uint64_t{connection.pending} * connection.reply_bytes_expected,
               std::uint64_t{connection.pending_units} * Slot::kReplyUnit);
  // What was short so far may be as long as the longest value from now on.
  const std::uint64_t longest =
      std::uint64_t{connection.pending} * std::max(kOrdinaryValueBytes, longest_value_);
  const bool few = connection.pending < kPendingMax && longest <= part &&
                   expected <= std::min(kOrdinaryRoom, part);
  const bool room = connection.out.bytes() + expected <= reply_room();
  if ((few && room) || (connection.pending == 0 && connection.out.empty())) return true;
  if (!room && connection.write_blocked) {
    counters_[ProxyCounter::kPausedOutput].add();
    if (!connection.in_paused) {
      connection.in_paused = true;
      paused_.push(connection.index);
      paused_free_ = std::min(paused_free_, chunks_.available());
    }
  }
  return false;
}

/// A long reply stays with the cluster until its connection can send it on, and until it leaves a
/// quarter of the memory to others. As RESP it may be twice as long.
bool Proxy::has_room_for(std::uint64_t tag, std::uint64_t bytes) {
  // Larger tags are those of the proxy's own commands.
  if (tag >= slots_.size() || slots_[tag].connection == kNone) return true;
  const Connection& connection = connections_[slots_[tag].connection];
  if (connection.slots_first != tag) return false;
  const std::uint64_t free = std::uint64_t{chunks_.available()} * Chunk::kBytes;
  const std::uint64_t all = std::uint64_t{chunks_.count()} * Chunk::kBytes;
  return (connection.out.empty() || connection.out.bytes() + 2 * bytes <= reply_room()) &&
         free >= all / 4 + std::min(2 * bytes, all * 5 / 8);
}

/// A longer value is fetched only when there is room, so it need not slow all connections down.
void Proxy::note_value(std::uint32_t bytes) {
  if (bytes <= statemachine::kReplyBytesMax) longest_value_ = std::max(longest_value_, bytes);
}

/// The kernel takes no more of its replies.
void Proxy::watch_stalled(Connection& connection, Nanos now) {
  connection.in_stalled = true;
  stalled_.push(connection.index);
  stalls_[connection.index] = {now, connection.id, bytes_read(connection)};
}

/// While memory is short, closes clients that have read nothing for long: one a turn, at whose end
/// its memory comes back.
void Proxy::drop_stalled(Nanos now) {
  while (!stalled_.empty() && room_is_short()) {
    Connection& connection = connections_[stalled_.front()];
    const Stall stall = stalls_[connection.index];
    const bool blocked = connection.open() && connection.write_blocked;
    const bool same = blocked && connection.id == stall.id;
    if (same && now - stall.since < options_.output_stall) return;
    stalled_.pop();
    connection.in_stalled = false;
    if (!blocked) continue;
    if (same && !connection.keep_unread && bytes_read(connection) == stall.bytes_read) {
      abort(connection, ProxyCounter::kCloseOutputStalled);
      return;
    }
    watch_stalled(connection, now);  // it has read some, or stalled anew in another's place
  }
}

/// Connections that waited for room go on when others gave much of it back.
void Proxy::resume_paused() {
  if (paused_.empty()) return;
  const std::uint32_t free = chunks_.available();
  if (free < paused_free_ + chunks_.count() / kResumePart) {
    paused_free_ = std::min(paused_free_, free);
    return;
  }
  paused_free_ = free;
  for (std::uint32_t count = paused_.size(); count > 0; --count) {
    Connection& connection = connections_[paused_.front()];
    paused_.pop();
    connection.in_paused = false;
    if (connection.open() && !connection.closing) mark_ready(connection);
  }
}

}  // namespace annulus::proxy
