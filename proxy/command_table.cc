#include "proxy/command_table.h"

#include <array>
#include <cstring>
#include <vector>

#include "statemachine/services/kv/redis/command_table.h"

namespace annulus::proxy {
namespace {

using Id = CommandId;
constexpr auto kLocal = CommandKind::kLocal;
constexpr auto kContainer = CommandKind::kContainer;
constexpr auto kTransaction = CommandKind::kTransaction;
constexpr auto kReplicated = CommandKind::kReplicated;
constexpr std::uint8_t kFastRead = kReads | kFast;
constexpr std::uint8_t kFastWrite = kWrites | kDenyOom | kFast;
constexpr std::uint8_t kPlainWrite = kWrites | kDenyOom;

// clang-format off
constexpr CommandInfo kCommands[] = {
    {Id::kGet, kReplicated, "get", 2, kFastRead, 1, 1, 1, "1.0.0", "string",
     "Return a key's value"},
    {Id::kSet, kReplicated, "set", -3, kPlainWrite, 1, 1, 1, "1.0.0", "string",
     "Store a value under a key, optionally with a condition and an expiry time"},
    {Id::kIncr, kReplicated, "incr", 2, kFastWrite, 1, 1, 1, "1.0.0", "string",
     "Add 1 to the integer in a key"},
    {Id::kDel, kReplicated, "del", -2, kWrites, 1, -1, 1, "1.0.0", "generic",
     "Remove keys, and return how many existed"},
    {Id::kUnlink, kReplicated, "unlink", -2, kWrites | kFast, 1, -1, 1, "4.0.0", "generic",
     "Remove keys, as DEL does"},
    {Id::kExists, kReplicated, "exists", -2, kFastRead, 1, -1, 1, "1.0.0", "generic",
     "Count how many of the keys exist"},
    {Id::kMget, kReplicated, "mget", -2, kFastRead, 1, -1, 1, "1.0.0", "string",
     "Return the values of several keys"},
    {Id::kMset, kReplicated, "mset", -3, kPlainWrite, 1, -1, 2, "1.0.1", "string",
     "Store several keys and values in one step"},
    {Id::kMsetNx, kReplicated, "msetnx", -3, kPlainWrite, 1, -1, 2, "1.0.1", "string",
     "Store several keys and values, unless any of the keys exists"},
    {Id::kSetNx, kReplicated, "setnx", 3, kFastWrite, 1, 1, 1, "1.0.0", "string",
     "Store a value unless the key exists"},
    {Id::kGetSet, kReplicated, "getset", 3, kFastWrite, 1, 1, 1, "1.0.0", "string",
     "Replace a key's value, and return the previous one"},
    {Id::kGetDel, kReplicated, "getdel", 2, kWrites | kFast, 1, 1, 1, "6.2.0", "string",
     "Remove a key, and return the value that it had"},
    {Id::kDecr, kReplicated, "decr", 2, kFastWrite, 1, 1, 1, "1.0.0", "string",
     "Subtract 1 from the integer in a key"},
    {Id::kIncrBy, kReplicated, "incrby", 3, kFastWrite, 1, 1, 1, "1.0.0", "string",
     "Add a number to the integer in a key"},
    {Id::kDecrBy, kReplicated, "decrby", 3, kFastWrite, 1, 1, 1, "1.0.0", "string",
     "Subtract a number from the integer in a key"},
    {Id::kAppend, kReplicated, "append", 3, kFastWrite, 1, 1, 1, "2.0.0", "string",
     "Add bytes to the end of a key's value"},
    {Id::kStrlen, kReplicated, "strlen", 2, kFastRead, 1, 1, 1, "2.2.0", "string",
     "Return the size of a key's value in bytes"},
    {Id::kSetRange, kReplicated, "setrange", 4, kPlainWrite, 1, 1, 1, "2.2.0", "string",
     "Write bytes into a key's value at an offset"},
    {Id::kGetRange, kReplicated, "getrange", 4, kReads, 1, 1, 1, "2.4.0", "string",
     "Return the bytes of a key's value between two offsets"},
    {Id::kSetEx, kReplicated, "setex", 4, kPlainWrite, 1, 1, 1, "2.0.0", "string",
     "Store a value that expires after a number of seconds"},
    {Id::kPsetEx, kReplicated, "psetex", 4, kPlainWrite, 1, 1, 1, "2.6.0", "string",
     "Store a value that expires after a number of milliseconds"},
    {Id::kGetEx, kReplicated, "getex", -2, kWrites | kFast, 1, 1, 1, "6.2.0", "string",
     "Return a key's value, and optionally change when it expires"},
    {Id::kExpire, kReplicated, "expire", -3, kWrites | kFast, 1, 1, 1, "1.0.0", "generic",
     "Make a key expire after a number of seconds"},
    {Id::kPexpire, kReplicated, "pexpire", -3, kWrites | kFast, 1, 1, 1, "2.6.0", "generic",
     "Make a key expire after a number of milliseconds"},
    {Id::kExpireAt, kReplicated, "expireat", -3, kWrites | kFast, 1, 1, 1, "1.2.0", "generic",
     "Make a key expire at a Unix time in seconds"},
    {Id::kPexpireAt, kReplicated, "pexpireat", -3, kWrites | kFast, 1, 1, 1, "2.6.0", "generic",
     "Make a key expire at a Unix time in milliseconds"},
    {Id::kPersist, kReplicated, "persist", 2, kWrites | kFast, 1, 1, 1, "2.2.0", "generic",
     "Keep a key from expiring"},
    {Id::kTtl, kReplicated, "ttl", 2, kFastRead, 1, 1, 1, "1.0.0", "generic",
     "Return the seconds until a key expires"},
    {Id::kPttl, kReplicated, "pttl", 2, kFastRead, 1, 1, 1, "2.6.0", "generic",
     "Return the milliseconds until a key expires"},
    {Id::kExpireTime, kReplicated, "expiretime", 2, kFastRead, 1, 1, 1, "7.0.0", "generic",
     "Return the Unix time in seconds at which a key expires"},
    {Id::kPexpireTime, kReplicated, "pexpiretime", 2, kFastRead, 1, 1, 1, "7.0.0", "generic",
     "Return the Unix time in milliseconds at which a key expires"},
    {Id::kType, kReplicated, "type", 2, kFastRead, 1, 1, 1, "1.0.0", "generic",
     "Return 'string' if the key exists, and 'none' if not"},
    {Id::kTouch, kReplicated, "touch", -2, kFastRead, 1, -1, 1, "3.2.1", "generic",
     "Count how many of the keys exist, as EXISTS does"},
    {Id::kScan, kReplicated, "scan", -2, kReads, 0, 0, 0, "2.8.0", "generic",
     "List the keys a few at a time, continuing from a cursor"},
    {Id::kKeys, kReplicated, "keys", 2, kReads | kDangerous, 0, 0, 0, "1.0.0", "generic",
     "List every key that a glob pattern matches"},
    {Id::kRandomKey, kReplicated, "randomkey", 1, kReads, 0, 0, 0, "1.0.0", "generic",
     "Return the name of an arbitrary key"},
    {Id::kRename, kReplicated, "rename", 3, kWrites, 1, 2, 1, "1.0.0", "generic",
     "Move a value to another key, replacing what that key held"},
    {Id::kRenameNx, kReplicated, "renamenx", 3, kWrites | kFast, 1, 2, 1, "1.0.0", "generic",
     "Move a value to another key, unless that key exists"},
    {Id::kCopy, kReplicated, "copy", -3, kPlainWrite, 1, 2, 1, "6.2.0", "generic",
     "Store a key's value under a second key too"},
    {Id::kIncrByFloat, kReplicated, "incrbyfloat", 3, kFastWrite, 1, 1, 1, "2.6.0", "string",
     "Add a decimal number to the number in a key"},
    {Id::kSetBit, kReplicated, "setbit", 4, kPlainWrite, 1, 1, 1, "2.2.0", "bitmap",
     "Write one bit of a key's value, and return the previous bit"},
    {Id::kGetBit, kReplicated, "getbit", 3, kFastRead, 1, 1, 1, "2.2.0", "bitmap",
     "Return one bit of a key's value"},
    {Id::kBitCount, kReplicated, "bitcount", -2, kReads, 1, 1, 1, "2.6.0", "bitmap",
     "Return how many bits of a key's value are 1"},
    {Id::kEval, kReplicated, "eval", -3, 0, 0, 0, 0, "2.6.0", "scripting",
     "Run one of the known lock and counter scripts; others are refused"},
    {Id::kEvalSha, kReplicated, "evalsha", -3, 0, 0, 0, 0, "2.6.0", "scripting",
     "Run a known script by its SHA-1 digest"},
    {Id::kBtInsert, kReplicated, "bt.insert", 3, kFastWrite, 0, 0, 0, "0.1.0", "btree",
     "Insert a 64-bit key, or replace its value: 1 if it is new, 0 if not"},
    {Id::kBtDelete, kReplicated, "bt.delete", 2, kWrites | kFast, 0, 0, 0, "0.1.0", "btree",
     "Delete a 64-bit key: 1 if it was present, 0 if not"},
    {Id::kBtRange, kReplicated, "bt.range", -3, kReads, 0, 0, 0, "0.1.0", "btree",
     "The entries from one key to another, both included; LIMIT count ends it earlier"},
    {Id::kBtCount, kReplicated, "bt.count", 3, kReads, 0, 0, 0, "0.1.0", "btree",
     "How many keys lie from one key to another, both included"},
    {Id::kMulti, kTransaction, "multi", 1, kFast, 0, 0, 0, "1.2.0", "transactions",
     "Begin queuing commands for a transaction"},
    {Id::kExec, kTransaction, "exec", 1, 0, 0, 0, 0, "1.2.0", "transactions",
     "Run the queued commands as one transaction"},
    {Id::kDiscard, kTransaction, "discard", 1, kFast, 0, 0, 0, "2.0.0", "transactions",
     "Drop the queued commands"},
    {Id::kWatch, kTransaction, "watch", -2, kFast, 1, -1, 1, "2.2.0", "transactions",
     "Make the next EXEC fail if one of these keys changes first"},
    {Id::kUnwatch, kLocal, "unwatch", 1, kFast, 0, 0, 0, "2.2.0", "transactions",
     "Stop watching keys"},
    {Id::kWait, kLocal, "wait", 3, 0, 0, 0, 0, "3.0.0", "generic",
     "Return at once, because acknowledged writes are already replicated"},
    {Id::kPing, kLocal, "ping", -1, kFast, 0, 0, 0, "1.0.0", "connection",
     "Check that the proxy answers"},
    {Id::kEcho, kLocal, "echo", 2, kFast, 0, 0, 0, "1.0.0", "connection", "Return the argument"},
    {Id::kHello, kLocal, "hello", -1, kFast | kNoAuth, 0, 0, 0, "6.0.0", "connection",
     "Choose the protocol version, and optionally authenticate"},
    {Id::kAuth, kLocal, "auth", -2, kFast | kNoAuth, 0, 0, 0, "1.0.0", "connection",
     "Give the password"},
    {Id::kReadOnly, kLocal, "readonly", 1, kFast, 0, 0, 0, "3.0.0", "cluster",
     "Allow stale reads on this connection"},
    {Id::kReadWrite, kLocal, "readwrite", 1, kFast, 0, 0, 0, "3.0.0", "cluster",
     "Make this connection's reads linearizable again"},
    {Id::kSelect, kLocal, "select", 2, kFast, 0, 0, 0, "1.0.0", "connection",
     "Choose a database; only 0 exists"},
    {Id::kQuit, kLocal, "quit", -1, kFast | kNoAuth, 0, 0, 0, "1.0.0", "connection",
     "End this connection"},
    {Id::kInfo, kLocal, "info", -1, kDangerous, 0, 0, 0, "1.0.0", "server",
     "Describe the proxy and the store"},
    {Id::kDbSize, kReplicated, "dbsize", 1, kFastRead, 0, 0, 0, "1.0.0", "server",
     "Count the keys"},
    {Id::kFlushAll, kReplicated, "flushall", -1, kWrites | kDangerous, 0, 0, 0, "1.0.0", "server",
     "Delete every key"},
    {Id::kFlushDb, kReplicated, "flushdb", -1, kWrites | kDangerous, 0, 0, 0, "1.0.0", "server",
     "Delete every key, as FLUSHALL does"},
    {Id::kClient, kContainer, "client", -2, 0, 0, 0, 0, "2.4.0", "connection",
     "Inspect or change connections"},
    {Id::kCommand, kContainer, "command", -1, 0, 0, 0, 0, "2.8.13", "server",
     "Describe the commands that the proxy supports"},
    {Id::kConfig, kContainer, "config", -2, 0, 0, 0, 0, "2.0.0", "server",
     "Read or change settings"},
    {Id::kScript, kContainer, "script", -2, 0, 0, 0, 0, "2.6.0", "scripting",
     "Load or look up scripts"},
    {Id::kScriptLoad, kLocal, "script|load", 3, 0, 0, 0, 0, "2.6.0", "scripting",
     "Return the digest of a known script; others are refused"},
    {Id::kScriptExists, kLocal, "script|exists", -3, 0, 0, 0, 0, "2.6.0", "scripting",
     "Say for each digest whether its script is known"},
    {Id::kScriptFlush, kLocal, "script|flush", -2, 0, 0, 0, 0, "2.6.0", "scripting",
     "Forget the scripts that were loaded"},
    {Id::kHelp, kLocal, "script|help", 2, 0, 0, 0, 0, "5.0.0", "scripting",
     "List the subcommands of SCRIPT"},
    {Id::kClientId, kLocal, "client|id", 2, 0, 0, 0, 0, "5.0.0", "connection",
     "Return this connection's id"},
    {Id::kClientGetName, kLocal, "client|getname", 2, 0, 0, 0, 0, "2.6.9", "connection",
     "Return this connection's name"},
    {Id::kClientSetName, kLocal, "client|setname", 3, 0, 0, 0, 0, "2.6.9", "connection",
     "Give this connection a name"},
    {Id::kClientSetInfo, kLocal, "client|setinfo", 4, 0, 0, 0, 0, "7.2.0", "connection",
     "Record the name or version of the client library"},
    {Id::kClientList, kLocal, "client|list", -2, kAdmin, 0, 0, 0, "2.4.0", "connection",
     "Describe the connections of this proxy"},
    {Id::kClientInfo, kLocal, "client|info", 2, 0, 0, 0, 0, "6.2.0", "connection",
     "Describe this connection"},
    {Id::kClientNoEvict, kLocal, "client|no-evict", 3, kAdmin, 0, 0, 0, "7.0.0", "connection",
     "Keep this connection open while its replies are unread"},
    {Id::kClientNoTouch, kLocal, "client|no-touch", 3, 0, 0, 0, 0, "7.2.0", "connection",
     "Do nothing; accepted for compatibility"},
    {Id::kClientReply, kLocal, "client|reply", 3, kNotInMulti, 0, 0, 0, "3.2.0", "connection",
     "Turn this connection's replies on or off"},
    {Id::kHelp, kLocal, "client|help", 2, 0, 0, 0, 0, "5.0.0", "connection",
     "List the subcommands of CLIENT"},
    {Id::kCommandCount, kLocal, "command|count", 2, 0, 0, 0, 0, "2.8.13", "server",
     "Count the supported commands"},
    {Id::kCommandDocs, kLocal, "command|docs", -2, 0, 0, 0, 0, "7.0.0", "server",
     "Return the summaries of commands"},
    {Id::kCommandInfo, kLocal, "command|info", -2, 0, 0, 0, 0, "2.8.13", "server",
     "Return the arity, flags and key positions of commands"},
    {Id::kCommandList, kLocal, "command|list", -2, 0, 0, 0, 0, "7.0.0", "server",
     "List the names of the supported commands"},
    {Id::kHelp, kLocal, "command|help", 2, 0, 0, 0, 0, "5.0.0", "server",
     "List the subcommands of COMMAND"},
    {Id::kConfigGet, kLocal, "config|get", -3, kAdmin, 0, 0, 0, "2.0.0", "server",
     "Return the settings that match a pattern"},
    {Id::kConfigSet, kReplicated, "config|set", -4, kAdmin | kNotInMulti, 0, 0, 0, "2.0.0",
     "server", "Set the cluster's memory limit or its time"},
    {Id::kHelp, kLocal, "config|help", 2, 0, 0, 0, 0, "5.0.0", "server",
     "List the subcommands of CONFIG"},
};
// clang-format on

std::vector<CommandInfo> gather_commands() {
  namespace redis = statemachine::kv::redis;
  std::vector<CommandInfo> all(std::begin(kCommands), std::end(kCommands));
  for (const redis::CommandInfo* row : redis::all_commands()) {
    all.push_back({Id::kOnReplica, row->execute != nullptr ? kReplicated : kContainer, row->name,
                   row->arity, static_cast<std::uint8_t>(row->traits & (kFastWrite | kReads)),
                   row->keys.first, row->keys.last, row->keys.step, row->since, row->group,
                   row->summary});
  }
  return all;
}

/// A name of up to 16 bytes, case folded, as two words: equal keys are equal names.
struct NameKey {
  std::uint64_t low = 0;
  std::uint64_t high = 0;
  bool operator==(const NameKey&) const = default;
};
constexpr std::size_t kNameBytesMax = 24;

constexpr std::uint64_t fold_case(std::uint64_t word) {
  constexpr std::uint64_t kOnes = 0x0101010101010101ull;
  // Bit 7 of each byte: the byte is at least 'A', and is more than 'Z' (bytes over 127 are
  // neither).
  const std::uint64_t low_bits = word & (0x7f * kOnes);
  const std::uint64_t from_a = low_bits + (0x80 - 'A') * kOnes;
  const std::uint64_t past_z = low_bits + (0x7f - 'Z') * kOnes;
  const std::uint64_t upper = (from_a & ~past_z & ~word) & (0x80 * kOnes);
  return word | (upper >> 2);
}

/// `bytes` (at most 8) at `text` as a word, without reading beyond them.
std::uint64_t load_word(const char* text, std::size_t bytes) {
  std::uint64_t word = 0;
  if (bytes == 8) {
    std::memcpy(&word, text, 8);
  } else if (bytes >= 4) {
    std::uint32_t first = 0, last = 0;
    std::memcpy(&first, text, 4);
    std::memcpy(&last, text + bytes - 4, 4);
    word = first | (std::uint64_t{last} << ((bytes - 4) * 8));
  } else {
    for (std::size_t i = 0; i < bytes; ++i) {
      word |= std::uint64_t{static_cast<std::uint8_t>(text[i])} << (i * 8);
    }
  }
  return word;
}

NameKey key_of(std::string_view name) {
  if (name.size() <= 8) return {fold_case(load_word(name.data(), name.size())), 0};
  return {fold_case(load_word(name.data(), 8)),
          fold_case(load_word(name.data() + 8, std::min<std::size_t>(name.size() - 8, 8)))};
}

/// Open addressing, a quarter full at most: nearly every lookup ends at its first slot.
class NameTable {
 public:
  NameTable() {
    for (const CommandInfo& command : all_commands()) {
      if (is_subcommand(command)) continue;
      const NameKey key = key_of(command.name);
      std::size_t at = slot_of(key);
      while (slots_[at].command != nullptr) at = (at + 1) % kSlots;
      slots_[at] = {key, &command};
    }
  }
  const CommandInfo* find(std::string_view name) const {
    if (name.empty() || name.size() > kNameBytesMax) return nullptr;
    const NameKey key = key_of(name);
    for (std::size_t at = slot_of(key);; at = (at + 1) % kSlots) {
      const Slot& slot = slots_[at];
      if (slot.command == nullptr) return nullptr;
      if (slot.key == key && slot.command->name.size() == name.size() &&
          (name.size() <= 16 || equals_ignoring_case(slot.command->name, name)))
        return slot.command;
    }
  }

 private:
  static constexpr std::size_t kSlots = 2'048;
  struct Slot {
    NameKey key;
    const CommandInfo* command = nullptr;
  };
  static std::size_t slot_of(const NameKey& key) {
    return ((key.low + key.high * 31) * 0x9e3779b97f4a7c15ull) >> 53;
  }
  std::array<Slot, kSlots> slots_{};
};

const NameTable kTable;

}  // namespace

std::span<const CommandInfo> all_commands() {
  static const std::vector<CommandInfo> kAll = gather_commands();
  return kAll;
}

bool is_subcommand(const CommandInfo& command) {
  return command.name.find('|') != std::string_view::npos;
}

const CommandInfo* find_command(std::string_view name) { return kTable.find(name); }

const CommandInfo* find_subcommand(const CommandInfo& container, std::string_view name) {
  const std::size_t prefix = container.name.size();
  for (const CommandInfo& command : all_commands()) {
    if (command.name.size() == prefix + 1 + name.size() && command.name[prefix] == '|' &&
        command.name.starts_with(container.name) &&
        equals_ignoring_case(command.name.substr(prefix + 1), name)) {
      return &command;
    }
  }
  return nullptr;
}

bool equals_ignoring_case(std::string_view a, std::string_view b) {
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c + 32) : c; };
  if (a.size() != b.size()) return false;
  for (std::size_t i = 0; i < a.size(); ++i) {
    if (lower(a[i]) != lower(b[i])) return false;
  }
  return true;
}

}  // namespace annulus::proxy
