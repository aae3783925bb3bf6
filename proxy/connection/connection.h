// One client's connection, and the slots in which its commands await their replies. Plain state:
// the proxy moves it.
#pragma once

#include <netinet/in.h>

#include <array>
#include <cstdint>
#include <memory>
#include <string>

#include "dataplane/clock.h"
#include "proxy/commands/command_table.h"
#include "proxy/connection/read_marks.h"
#include "proxy/counters.h"
#include "proxy/resp/byte_chain.h"
#include "proxy/resp/long_input.h"
#include "proxy/resp/resp_parser.h"
#include "proxy/tls/tls_stream.h"
#include "proxy/transactions/transaction.h"
#include "statemachine/client.h"

namespace annulus::proxy {

constexpr std::uint32_t kNone = 0xffffffff;

/// The size of a connection's input block, in whole pages. A longer command needs a LongInput.
constexpr std::uint32_t kInputStride = 1'216 * 1'024;

/// One command that its connection has not been answered yet. Slots of a connection form a queue in
/// the order of its commands; a slot's index is the command's tag at the cluster's client.
struct Slot {
  static constexpr std::uint32_t kShortBytes = 25;
  static constexpr std::uint32_t kReplyUnit = 4'096;

  std::uint32_t connection = kNone;  // kNone: the connection is gone, or the slot is free
  std::uint32_t next = kNone;        // of the connection's queue, or of the free list
  ReplyShape shape{};
  bool resp3 = false;
  bool done = false;             // the reply is here, and waits for those before it
  bool muted = false;            // its client wants no reply
  std::uint8_t reply_units = 0;  // expected of a reply with many values, in kReplyUnit
  std::uint8_t short_bytes = 0;
  char short_reply[kShortBytes];  // a done reply of few bytes,
  ByteChain bytes;                // a longer one; before: the notes of a transaction
};
static_assert(sizeof(Slot) <= 64);

struct Connection {
  int descriptor = -1;
  std::uint32_t index = 0;
  std::uint64_t id = 0;            // as CLIENT ID reports it; never reused
  std::unique_ptr<TlsStream> tls;  // null without TLS

  // What may happen next.
  bool readable = false;         // the kernel or `tls` may have bytes, or the end of the stream
  bool hung_up = false;          // the peer has ended its side: read until the end
  bool ended = false;            // the end was read
  bool write_blocked = false;    // the kernel took less than it was given; wait for room
  bool read_needs_room = false;  // `tls` must send something before it reads on
  bool closing = false;          // no more commands; close once everything is answered and sent
  bool aborted = false;          // close at the end of the turn, whatever is left
  bool refuse_next = false;      // the cluster did not take the first waiting command in time
  bool wants_long = false;       // what it waits with is sent in pieces
  bool settling = false;         // take no command before those pending are answered
  bool keep_unread = false;      // CLIENT NO-EVICT: is not closed to make room for others
  bool parked = false;   // by a blocking command, a change of subscriptions, or PublishThrottle
  bool blocked = false;  // its blocking command has found nothing
  bool logged_in = false;
  bool resp3 = false;
  bool stale_reads = false;  // READONLY
  std::uint8_t database = 0;
  std::uint8_t queued_database = 0;  // after the SELECTs that the open transaction has queued
  ProxyCounter close_reason = ProxyCounter::kCloseByClient;

  // CLIENT REPLY: no replies at all; none to this command; none to the next.
  bool reply_off = false;
  bool reply_skip = false;
  bool reply_skip_next = false;
  bool muted() const { return reply_off || reply_skip; }

  // Which of the proxy's queues hold it. True until taken out, whoever has the slot by then.
  bool in_ready = false;
  bool in_dirty = false;
  bool in_waiting = false;
  bool in_stalled = false;
  bool in_paused = false;

  RespParser parser;
  std::uint32_t input_begin = 0;  // unconsumed bytes, in the connection's own input block
  std::uint32_t input_end = 0;
  std::uint32_t input_high = 0;  // most bytes the block has held
  LongInput long_input;          // takes the place of the block while it has memory

  ByteChain out;
  std::uint32_t slots_first = kNone;
  std::uint32_t slots_last = kNone;
  std::uint32_t pending = 0;
  bool several = false;                    // of those: each concerns several partitions
  statemachine::SessionHandle session{};   // of those: the cluster keeps their order in one session
  std::uint32_t pending_units = 0;         // sum of their reply_units
  std::uint32_t reply_bytes_expected = 0;  // decaying maximum, for what is pending
  std::uint32_t long_bytes_expected = 0;   // the same of replies with many values
  std::uint64_t bytes_sent = 0;            // as the socket counts them, so after encryption
  Nanos waiting_since = 0;
  ReadMarks reads;  // among the pending

  std::uint64_t waiter = 0;                      // its ticket in BlockedCommands, or 0
  std::array<std::uint32_t, 3> subscriptions{};  // by ChannelKind
  bool subscribes() const { return (subscriptions[0] | subscriptions[1] | subscriptions[2]) != 0; }

  Transaction transaction;
  // WATCH: what the cluster said of the keys, for EXEC.
  ByteChain watched;
  std::uint32_t watched_keys = 0;
  std::uint32_t watching_keys = 0;  // of a WATCH that the cluster has not answered well yet
  bool watch_failed = false;        // EXEC is not to execute anything

  // For CLIENT LIST.
  sockaddr_in peer{};
  Nanos opened_at = 0;
  Nanos active_at = 0;
  const CommandInfo* last_command = nullptr;
  std::string name;
  std::string lib_name;  // as the client's library calls itself,
  std::string lib_version;

  bool open() const { return descriptor >= 0; }
};

}  // namespace annulus::proxy
