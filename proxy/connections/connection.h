// The state of one Redis client, and the reads and writes of its socket. It belongs to the
// ConnectionTable of one thread.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "dataplane/clock.h"
#include "dataplane/hosts/socket_address.h"
#include "proxy/connections/input_buffer.h"
#include "proxy/connections/pipeline.h"
#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/watched_keys.h"
#include "proxy/protocol/tls/tls_stream.h"
#include "proxy/protocol/users/user.h"
#include "proxy/state/counters.h"
#include "proxy/state/settings_readings.h"
#include "statemachine/client.h"

namespace annulus::proxy {

struct Tracker;

constexpr std::uint32_t kNone = 0xffffffff;

/// Which ConnectionQueues hold a connection. A flag stays set when the connection is reused.
struct QueueFlags {
  bool ready = false;
  bool dirty = false;
  bool waiting = false;
  bool stalled = false;
  bool paused = false;
};

/// Why a connection has stopped at a command. Each reason has a queue.
enum class WaitsFor : std::uint8_t {
  kCluster,
  kLongSession,  // The command is sent in pieces.
  kAdmission,    // The OverloadGate has the queue.
};

struct Connection {
  bool open() const { return descriptor >= 0; }
  bool takes_commands() const { return open() && !closing; }
  bool is_waiting() const { return queued.waiting || gate_ticket != 0; }
  /// A killed client is gone for CLIENT LIST and INFO at once, although its thread closes it later.
  bool is_listed() const {
    return open() && !is_sentinel && close_reason != ProxyCounter::kCloseKilled;
  }
  std::string_view user_name() const { return user != nullptr ? user->name : kDefaultUser; }
  void set_user(std::shared_ptr<const User> new_user) {
    user = std::move(new_user);
    is_unrestricted = false;
  }
  bool muted() const { return reply_off || reply_skip; }
  bool subscribes() const { return (subscriptions[0] | subscriptions[1] | subscriptions[2]) != 0; }
  /// Returns whether all that the client is known to have sent has been answered.
  bool is_idle() const {
    return pending == 0 && out.empty() && !readable && !parked && input.stored().empty() &&
           !transaction.open();
  }
  /// Returns whether another thread could take it over once its replies are sent. Subscriptions,
  /// transactions, tracking, writes that have timed out, and what stale reads have seen are tied to
  /// this thread.
  bool can_move() const {
    return !subscribes() && !transaction.open() && watched.empty() && !stale_reads &&
           !input.is_long() && !write_blocked && !hung_up && !ended && tracker == nullptr &&
           !is_redirect_target && !is_monitor && !is_held && !has_unsettled_write &&
           gate_ticket == 0;
  }

  // These two return the number of bytes. If the socket has failed, they set `close_reason` and
  // return nothing.
  std::optional<std::size_t> read(std::span<char> into);
  /// Sends the first bytes of `out`, which the caller then consumes.
  std::optional<std::size_t> write();
  /// Without TLS: sends `out` and then `more`, as far as that is possible now. write() must follow.
  std::size_t write_with(std::string_view more);
  /// Returns how many bytes have left the kernel's send queue.
  std::uint64_t bytes_delivered() const;
  /// Returns whether the peer has ended its side, also if no event has reported that yet.
  bool has_hung_up() const;
  void close_socket();

  void discard_transaction(ChunkPool& pool) {
    transaction.clear(pool);
    watched.clear(pool);
  }

  int descriptor = -1;
  std::uint32_t index = 0;
  std::uint64_t id = 0;            // as CLIENT ID reports it; never reused
  std::unique_ptr<TlsStream> tls;  // null without TLS

  bool readable = false;         // The kernel or `tls` may have bytes, or the end of the stream.
  bool hung_up = false;          // The peer has ended its side, so read until the end.
  bool ended = false;            // The end of the stream was read.
  bool write_blocked = false;    // The kernel's send buffer is full.
  bool read_needs_room = false;  // `tls` must send something before it can read.
  bool closing = false;          // It takes no more commands, and closes once its replies are sent.
  bool aborted = false;          // It closes at the end of the turn, whatever is left.
  bool refuse_next = false;      // The cluster did not take the waiting command in time.
  bool settling = false;         // It takes no command until the pending ones are answered.
  bool has_unsettled_write = false;  // It has timed out, and may still take effect.
  bool keep_unread = false;          // CLIENT NO-EVICT: it is not closed to free reply memory.
  bool no_touch = false;             // CLIENT NO-TOUCH: its reads do not count for eviction.
  bool parked = false;               // It takes no command until ConnectionTable::resume().
  bool blocked = false;              // Its blocking command has found nothing.
  bool is_held = false;              // Its next command waits for the end of CLIENT PAUSE.
  bool is_monitor = false;           // It has sent MONITOR.
  bool is_sentinel = false;          // It came to the Sentinel port.
  /// Its user may do everything, so AccessControl need not look at its commands. Only that class
  /// sets it.
  bool is_unrestricted = false;
  bool has_read_settings = false;  // for the command that waits; see SettingsSync::read_for()
  bool was_revoked = false;  // The replicas have refused its grant, so the settings have changed.
  bool has_checked_border = false;  // since it last received; see Submitter::check_border()
  bool resp3 = false;
  bool is_redirect_target = false;       // It gets the invalidations of another connection.
  bool stale_reads = false;              // READONLY
  bool has_moved = false;                // This thread's client does not know yet what it has seen.
  std::uint16_t flushes_until_move = 0;  // 0 if it stays; see ProxyThread::move_if_due()
  Grant grant = 0;                       // of all its pending commands
  std::uint8_t database = 0;
  std::uint8_t queued_database = 0;  // after the SELECTs that the open transaction has queued
  ProxyCounter close_reason = ProxyCounter::kCloseByClient;
  QueueFlags queued;
  WaitsFor waits_for = WaitsFor::kCluster;
  std::uint16_t waiting_kind = 0;  // of the command, while it waits for admission
  std::uint64_t gate_ticket = 0;   // It is 0 unless the OverloadGate has it in a queue.

  // CLIENT REPLY suppresses all replies, that to this command, or that to the next.
  bool reply_off = false;
  bool reply_skip = false;
  bool reply_skip_next = false;

  RespParser parser;
  InputBuffer input;
  Pipeline pipeline;
  ByteChain out;
  std::uint64_t bytes_sent = 0;  // as the socket counts them, so after encryption
  Nanos waiting_since = 0;
  std::uint64_t bytes_since_progress = 0;  // received; see ConnectionTable::close_stalled()
  Nanos progress_at = kNever;

  // These describe the pending commands, each of which has a slot in the ReplyQueue.
  std::uint32_t slots_first = kNone;
  std::uint32_t slots_last = kNone;
  std::uint32_t pending = 0;
  bool several = false;                   // Some concern several groups of replicas.
  statemachine::SessionHandle session{};  // The cluster keeps their order in one session.
  std::uint32_t pending_units = 0;        // the sum of their Slot::reply_units
  // Decaying maxima of the size of a reply. They start high, so few commands are taken at first.
  std::uint32_t reply_bytes_expected = 8'192;
  std::uint32_t long_bytes_expected = statemachine::kReplyBytesMax;  // if it has many values

  std::uint64_t waiter = 0;                      // its ticket in BlockedCommands, or 0
  std::array<std::uint32_t, 3> subscriptions{};  // by ChannelKind
  std::shared_ptr<const User> user;              // null until it has logged in
  std::shared_ptr<Tracker> tracker;              // null unless CLIENT TRACKING is on
  SettingsReadings::Ticket login_ticket{};       // as of the command by which it has logged in
  SettingsReadings::Ticket attempt_ticket{};     // as of its last attempt to do so
  Transaction transaction;
  WatchedKeys watched;

  // CLIENT LIST shows these.
  dataplane::SocketAddress peer{};
  Nanos opened_at = 0;
  Nanos active_at = 0;
  const CommandInfo* last_command = nullptr;
  std::string name;
  std::string lib_name;
  std::string lib_version;
};

}  // namespace annulus::proxy
