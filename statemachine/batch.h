// Layout of a value's bytes: a batch of commands; and of the reply stream that answers it. Both are
// read in place; nothing is serialised.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "consensus/rules.h"
#include "consensus/types.h"
#include "dataplane/wire_int.h"

namespace annulus::statemachine {

using consensus::Rules;

constexpr std::uint16_t kBatchVersion = 1;
constexpr std::uint16_t kAnyReplica = 0xffff;
constexpr std::uint16_t kNoReplica = 0xfffe;  // nobody waits for replies
constexpr std::uint32_t kCommandsPerBatchMax = 1'024;
constexpr std::uint32_t kSessionWindowMax = 4'096;
/// A cluster keeps at most so many names of sessions, each of at most so many bytes.
constexpr std::uint32_t kSessionNamesMax = 4'096;
constexpr std::uint32_t kSessionNameBytesMax = 127;
constexpr std::uint32_t kAtomicPartsMax = 131'072;  // fewer where their replies have less room
/// Of one command's body. What fits no value travels in pieces; see SystemCommand::kPiece.
constexpr std::uint32_t kBodyBytesMax = 32u << 20;
constexpr std::uint32_t kBodyBytesMaxAtLevel1 = 16u << 20;
/// The client fetches a longer reply. The limit fits a value of 1 MiB and its headers, also inside
/// an atomic command.
constexpr std::uint32_t kReplyBytesMax = (1u << 20) + 4'096;
/// A command with a longer reply gets the status kTooLarge.
constexpr std::uint32_t kLongReplyBytesMax = (64u << 20) + 4'096;

/// First bytes of every value. Repeats the value's id and mask, so that the content hash covers
/// them.
struct BatchHeader {
  u16le version;
  u16le count;  // commands that follow
  u32le proposer;
  u64le epoch;
  u64le sequence;
  u64le mask;
  u32le reply_address;  // where replies go
  u16le reply_port;
  u16le replier;  // index of the one learner that replies; kAnyReplica: each of them
};
static_assert(sizeof(BatchHeader) == 40 && alignof(BatchHeader) == 1);

/// The replicated service a command is for. 0 is the engine's own (sessions, atomic groups).
constexpr std::uint8_t kSystemService = 0;

enum CommandFlag : std::uint8_t {
  kReadOnly = 1,  // changes nothing; executed by the replying replica only, not in the session
                  // table. A command so flagged whose footprint() writes is kMalformed
};

/// Before each command's body. Header and body together are padded with zeros to a multiple of 8.
struct CommandHeader {
  u64le session;   // 0: none (reads; engine commands that are idempotent by themselves)
  u64le sequence;  // A write's number in its session, from 1. It does not identify a read, which
                   // has the number of the next write, or without a session its client's time.
                   // A kOpenSession has its proposer's number for the request. The top 16 bits
                   // are the grant of a proxy's command, and no part of the number.
  u32le bytes;     // of the body, without padding
  u16le acked_distance;  // sequence - acked_below: every sequence below acked_below was answered
                         // (T9) Of a read: which one it is before that write, and kNoWriteAwaited
  std::uint8_t service;
  std::uint8_t flags;
};
static_assert(sizeof(CommandHeader) == 24);

/// In a read's `acked_distance`: every write of its session before it was answered or given up, or
/// need not be seen, so that it may be executed wherever it is.
constexpr std::uint16_t kNoWriteAwaited = 0x8000;

constexpr std::uint32_t padded(std::uint32_t bytes) { return (bytes + 7) & ~7u; }
constexpr std::uint32_t command_bytes(std::uint32_t body_bytes) {
  return static_cast<std::uint32_t>(sizeof(CommandHeader)) + padded(body_bytes);
}

/// One command in place.
struct Command {
  const CommandHeader* header = nullptr;
  std::span<const std::byte> body;
};

/// Checks that `bytes` is a batch whose commands lie within it, and lists them in `commands`, which
/// has room for kCommandsPerBatchMax. False if not: the value is then executed as a no-op by every
/// replica, and counted. An index at its end is skipped.
bool parse_batch(std::span<const std::byte> bytes, std::span<Command> commands,
                 std::uint32_t& count);

/// Checks the body of a kAtomic command in the same way. More than `parts` has room for is not one.
struct AtomicCommand {
  std::uint8_t service = 0;
  std::span<const std::byte> body;
};
bool parse_atomic(std::span<const std::byte> body, std::span<AtomicCommand> parts,
                  std::uint32_t& count);

/// How a command ended.
enum class CommandStatus : std::uint8_t {
  kOk = 0,
  kNotFound = 1,         // the key or entry does not exist
  kRefused = 2,          // the service declined: condition not met, wrong type, overflow
  kMalformed = 3,        // the body is not a command of this service
  kTooLarge = 4,         // key, value or reply over the limit
  kNoSpace = 5,          // the service's state is at its configured limit
  kNoSuchSession = 6,    // expired or never opened: open a new one
  kStaleSequence = 7,    // below the session's floor: was answered, or given up, before
  kReplyDropped = 8,     // executed, once, but the reply is no longer cached
  kSessionsFull = 9,     // the session table is full
  kOtherPartition = 10,  // needs keys that the partition does not hold: nothing of it was executed
  kWrongType = 11,       // the key holds a kind of value that the command does not work on
  kFailed = 12,          // the service threw an exception, and nothing was changed
  kTryAgain = 13,        // the command was not executed, and may be sent again shortly
  kOutcomeUnknown =
      100,         // the deadline passed: may or may not have been executed. Client side only
  kNotSent = 101,  // refused before it was sent. Client side only
};
const char* to_string(CommandStatus status);

/// A reply stream of one value: for each answered command, an entry and then its bytes, padded to
/// 8. A stream is at most consensus::kReplyStreamBytesMax long (a value with more to say has
/// several), and is cut anywhere into Reply frames (see consensus/wire/messages.h).
struct ReplyEntry {
  u16le command;  // index in the batch
  std::uint8_t status;
  std::uint8_t
      reserved;  // not 0: in place of Reply::partitions(), as the answer is older than these
  u32le bytes;
};
static_assert(sizeof(ReplyEntry) == 8);

/// Bodies of kSystemService begin with one of these.
enum class SystemCommand : std::uint8_t {
  kOpenSession = 1,    // OpenSession; reply: u64 session id. Once for each (proposer, epoch,
                       // sequence of its CommandHeader): a repetition gets the same id
  kCloseSession = 2,   // CloseSession
  kExpireSession = 3,  // CloseSession: takes effect only if `last_activity` still is what it says
  kKeepAlive = 4,      // SystemHead: marks the header's session active
  kAtomic = 5,         // AtomicHead, then for each part AtomicPart and its body, padded to 8:
                       // executed as one command; reply: for each part ReplyEntry and its bytes,
                       // padded to 8 (kReplyDropped for parts that no longer fit)
  kPiece = 6,          // PieceHead, then bytes of a body that fits no value: kept for the command
                       // of the header's session and sequence. May be repeated, and come in any
                       // order. kNoSpace: too much is kept already, try again later.
                       // kTooLarge: all of the room would not do.
                       // kStaleSequence: that command was executed, or given up
  kLong = 7,           // LongHead: executes the body whose pieces were kept under this session and
                       // sequence, as one command, and forgets them. kMalformed if any is missing
  kDivide = 8,  // DivideState: each replica lets go of what lies beyond the borders around its own
                // partitions; see division.h
  kLimit = 9,   // LimitCommand: changes the memory limit of a service; see replicated_limits.h
  kTagRules = 10,  // TagRuleCommand: reads or changes the tag rules; see tagged_service.h
  kSettings = 11,  // SettingsPage: revokes grants and chooses outputs; see enforced_settings.h
  // session_names.h describes the next three.
  kOpenNamedSession = 12,
  kNumberWrites = 13,
  kCloseName = 14,
  kCredit = 15,  // CreditReport: a group of replicas tells its room; see shared_credit.h
};

enum class LimitAction : std::uint8_t {
  kInitialize = 1,  // as kReport, but only if no replica has reported for the service yet
  kReport = 2,      // `replica` is configured to hold `bytes`
  kForget = 3,      // `replica` has left the cluster
  kRequest = 4,     // from a client: the limit is to be `bytes`, or with 0 what the replicas hold.
                    // kRefused, with a u64 of what they hold, if `bytes` is more than that
};
struct LimitCommand {
  SystemCommand kind = SystemCommand::kLimit;
  LimitAction action{};
  std::uint8_t service = 0;
  std::uint8_t zero = 0;
  u32le replica{};  // a node id; 0 in a request
  u64le bytes{};
};
static_assert(sizeof(LimitCommand) == 16);

struct SystemHead {
  std::uint8_t kind;
  std::array<std::uint8_t, 7> zero;
};
struct OpenSession {
  std::uint8_t kind;
  std::uint8_t ordered;  // 1: its commands are executed in the order of their sequences, or not yet
  u16le reply_bytes;     // longest reply that is kept for a repetition of its command
  u32le window;          // commands outstanding: a power of two, at most kSessionWindowMax
};
struct CloseSession {
  SystemHead head;
  u64le session;
  u64le last_activity;  // kExpireSession; else zero
};
struct DivideState {
  std::uint8_t kind;
  struct {
    std::uint8_t zero;
    // The groups that are to merge after the division, by consensus::pack_run(); 0 if none are.
    std::uint8_t givers;
    std::uint8_t takers;
    u16le number;  // consensus::GroupMerge::number
  } merge;
  u16le borders;  // see consensus::borders_of()
};
struct AtomicHead {
  std::uint8_t kind;
  std::array<std::uint8_t, 3> zero;
  u32le count;
};
struct AtomicPart {
  std::uint8_t service;
  std::array<std::uint8_t, 3> zero;
  u32le bytes;  // of the body, without padding
};
struct PieceHead {
  std::uint8_t kind;
  std::array<std::uint8_t, 3> zero;
  u32le total;        // bytes of the whole body
  u32le piece_bytes;  // of every piece but the last: a multiple of 8, at least kPieceBytesLeast
  u32le index;
};
constexpr std::uint32_t kPieceBytesLeast = 512;
struct LongHead {
  std::uint8_t kind;
  std::uint8_t service;  // whose command the body is; kSystemService: an atomic group
  std::array<std::uint8_t, 2> zero;
  u32le total;
};

}  // namespace annulus::statemachine
