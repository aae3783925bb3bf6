// The rows of the commands that a proxy implements itself. Scripts can call only those that also
// have a function here.
#include <array>

#include "services/redis/call.h"
#include "services/redis/command_id.h"
#include "services/redis/databases.h"
#include "services/redis/families.h"
#include "services/redis/script_info.h"

namespace annulus::statemachine::kv::redis {
namespace {

using Id = CommandId;

constexpr CommandInfo in_proxy(CommandId id, CommandInfo row) {
  row.id = id;
  if (row.execute == nullptr) row.traits |= kNotInScripts;
  return row;
}

void ping_in_script(Call& call) {
  if (call.size() > 2) return call.arity_error();
  call.size() == 2 ? call.reply().bulk(call[1]) : call.reply().simple("PONG");
}

void echo_in_script(Call& call) { call.reply().bulk(call[1]); }

/// The choice lasts until the script ends.
void select_in_script(Call& call) {
  std::uint8_t database = 0;
  const std::string_view error = parse_database(call[1], database);
  if (!error.empty()) return call.error(error);
  call.keys().select(database);
  call.reply().ok();
}

/// The script has not ended, so no replica counts as having its writes.
void wait_in_script(Call& call) {
  std::int64_t number = 0;
  if (!call.integer(1, number) ||
      !call.integer(2, number, "ERR timeout is not an integer or out of range")) {
    return;
  }
  number < 0 ? call.error("ERR timeout is negative") : call.reply().integer(0);
}

/// The script has not ended, so no disk counts as having its writes.
void waitaof_in_script(Call& call) {
  std::int64_t local = 0;
  std::int64_t replicas = 0;
  std::int64_t timeout = 0;
  if (!call.integer(1, local) || !call.integer(2, replicas) ||
      !call.integer(3, timeout, "ERR timeout is not an integer or out of range")) {
    return;
  }
  if (local < 0 || local > 1) {
    return call.error("ERR value is out of range, value must between 0 and 1");
  }
  if (replicas < 0) return call.error("ERR value is out of range, must be positive");
  if (timeout < 0) return call.error("ERR timeout is negative");
  call.reply().array(2);
  call.reply().integer(0);
  call.reply().integer(0);
}

/// The cluster's calendar time, which has whole milliseconds.
void time_on_replica(Call& call) {
  const std::uint64_t ms = call.keys().calendar_time();
  call.reply().array(2);
  call.reply().bulk(NumberText(ms / 1'000).view());
  call.reply().bulk(NumberText(ms % 1'000 * 1'000).view());
}

constexpr CommandInfo acl_row(std::string_view name, std::int8_t arity, std::uint32_t traits,
                              std::string_view summary) {
  return in_proxy(Id::kAcl, {name, arity, traits | kAboutUsers | kSinceLevel3, kNoKeys, nullptr,
                             name == "acl|dryrun" ? "7.0.0" : "6.0.0", "server", summary});
}

constexpr CommandInfo diagnostic_row(std::string_view name, std::int8_t arity, std::uint32_t traits,
                                     std::string_view since, std::string_view summary) {
  return in_proxy(Id::kDiagnostic,
                  {name, arity, traits | kSinceLevel4, kNoKeys, nullptr, since, "server", summary});
}

constexpr CommandInfo service_row(std::string_view name, std::int8_t arity, std::uint32_t traits,
                                  std::string_view summary) {
  return in_proxy(Id::kService, {name, arity, traits | kOrdered | kNotInMulti, kNoKeys, nullptr,
                                 "7.0.0", "service", summary});
}

// clang-format off
constexpr auto kProxyCommands = std::to_array<CommandInfo>({
    in_proxy(Id::kBtInsert,
     {"bt.insert", 3, kWrites | kDenyOom | kFast | kOrdered, kNoKeys, nullptr, "0.1.0", "btree",
     "Insert a 64-bit key, or replace its value: 1 if it is new, 0 if not"}),
    in_proxy(Id::kBtDelete,
     {"bt.delete", 2, kWrites | kFast | kOrdered, kNoKeys, nullptr, "0.1.0", "btree",
     "Delete a 64-bit key: 1 if it was present, 0 if not"}),
    in_proxy(Id::kBtRange, {"bt.range", -3, kReads | kOrdered, kNoKeys, nullptr, "0.1.0", "btree",
     "The entries from one key to another, both included; LIMIT count ends it earlier"}),
    in_proxy(Id::kBtCount, {"bt.count", 3, kReads | kOrdered, kNoKeys, nullptr, "0.1.0", "btree",
     "How many keys lie from one key to another, both included"}),
    service_row("service.call", -3, kWrites | kRevealsContent,
     "Send a command to one of the program's own services"),
    service_row("service.read", -3, kReads, "Send a command that only reads to such a service"),
    service_row("service.events", -4, kReads | kBlocking,
     "Return the events of an entity from a cursor on, or wait for them"),
    in_proxy(Id::kMulti,
     {"multi", 1, kFast | kControlsTransaction, kNoKeys, nullptr, "1.2.0", "transactions",
     "Begin queuing commands for a transaction"}),
    in_proxy(Id::kExec, {"exec", 1, kControlsTransaction, kNoKeys, nullptr, "1.2.0", "transactions",
     "Run the queued commands as one transaction"}),
    in_proxy(Id::kDiscard,
     {"discard", 1, kFast | kControlsTransaction, kNoKeys, nullptr, "2.0.0", "transactions",
     "Drop the queued commands"}),
    in_proxy(Id::kWatch,
     {"watch", -2, kFast | kControlsTransaction | kHidesContent, kOnlyKeys, nullptr, "2.2.0",
     "transactions", "Make the next EXEC fail if one of these keys changes first"}),
    in_proxy(Id::kUnwatch, {"unwatch", 1, kFast, kNoKeys, nullptr, "2.2.0", "transactions",
     "Stop watching keys"}),
    in_proxy(Id::kFence,
     {"import.fence", -3, kReads | kDangerous | kOrdered | kSinceLevel4, {1, -1, 2}, nullptr,
     "7.0.0", "transactions",
     "Run a transaction only in the partitions whose keys have these values"}),
    in_proxy(Id::kWait,
     {"wait", 3, kInScriptsSinceLevel4, kNoKeys, wait_in_script, "3.0.0", "generic",
     "Return at once, because acknowledged writes are already replicated"}),
    in_proxy(Id::kWait, {"waitaof", 4, kSinceLevel3, kNoKeys, waitaof_in_script, "7.2.0", "generic",
     "Return at once on how many disks acknowledged writes are"}),
    in_proxy(Id::kPing, {"ping", -1, kFast, kNoKeys, ping_in_script, "1.0.0", "connection",
     "Check that the proxy answers"}),
    in_proxy(Id::kEcho, {"echo", 2, kFast, kNoKeys, echo_in_script, "1.0.0", "connection",
     "Return the argument"}),
    in_proxy(Id::kHello,
     {"hello", -1, kFast | kNoAuth | kAboutUsers, kNoKeys, nullptr, "6.0.0", "connection",
     "Choose the protocol version, and optionally authenticate"}),
    in_proxy(Id::kAuth,
     {"auth", -2, kFast | kNoAuth | kAboutUsers, kNoKeys, nullptr, "1.0.0", "connection",
     "Log in as a user"}),
    in_proxy(Id::kReadOnly, {"readonly", 1, kFast, kNoKeys, nullptr, "3.0.0", "cluster",
     "Allow stale reads on this connection"}),
    in_proxy(Id::kReadWrite, {"readwrite", 1, kFast, kNoKeys, nullptr, "3.0.0", "cluster",
     "Make this connection's reads linearizable again"}),
    in_proxy(Id::kSelect, {"select", 2, kFast, kNoKeys, select_in_script, "1.0.0", "connection",
     "Choose one of the databases 0 to 15"}),
    in_proxy(Id::kQuit, {"quit", -1, kFast | kNoAuth, kNoKeys, nullptr, "1.0.0", "connection",
     "End this connection"}),
    {"time", 1, kFast, kNoKeys, time_on_replica, "2.6.0", "server",
     "Return the Unix time in seconds and microseconds"},
    in_proxy(Id::kReset, {"reset", 1, kFast | kNoAuth, kNoKeys, nullptr, "6.2.0", "connection",
     "Put this connection back into the state of a new one"}),
    in_proxy(Id::kInfo,
     {"info", -1, kDangerous | kInScriptsSinceLevel4, kNoKeys, info_in_script, "1.0.0", "server",
     "Describe the proxy and the store"}),
    {"client", -2, 0, kNoKeys, nullptr, "2.4.0", "connection",
     "Inspect or change connections"},
    in_proxy(Id::kCommand, {"command", -1, kHasSubcommands, kNoKeys, nullptr, "2.8.13", "server",
     "Describe the commands that the proxy supports"}),
    {"config", -2, 0, kNoKeys, nullptr, "2.0.0", "server",
     "Read or change settings"},
    in_proxy(Id::kHelp, {"script|help", 2, 0, kNoKeys, nullptr, "5.0.0", "scripting",
     "List the subcommands of SCRIPT"}),
    in_proxy(Id::kHelp, {"object|help", 2, 0, kNoKeys, nullptr, "6.2.0", "generic",
     "List the subcommands of OBJECT"}),
    in_proxy(Id::kHelp, {"memory|help", 2, 0, kNoKeys, nullptr, "4.0.0", "server",
     "List the subcommands of MEMORY"}),
    in_proxy(Id::kClientId, {"client|id", 2, 0, kNoKeys, nullptr, "5.0.0", "connection",
     "Return this connection's id"}),
    in_proxy(Id::kClientTracking,
     {"client|tracking", -3, kNotInMulti | kSinceLevel4, kNoKeys, nullptr, "6.0.0", "connection",
     "Turn the messages that invalidate this client's cache on or off"}),
    in_proxy(Id::kClientTrackingInfo,
     {"client|trackinginfo", 2, kSinceLevel4, kNoKeys, nullptr, "6.2.0", "connection",
     "Describe how this connection's keys are tracked"}),
    in_proxy(Id::kClientCaching,
     {"client|caching", 3, kSinceLevel4, kNoKeys, nullptr, "6.0.0", "connection",
     "Say whether the keys of the next command are tracked"}),
    in_proxy(Id::kClientGetRedir,
     {"client|getredir", 2, kSinceLevel4, kNoKeys, nullptr, "6.0.0", "connection",
     "Return the id of the connection that gets this one's invalidations"}),
    in_proxy(Id::kClientGetName, {"client|getname", 2, 0, kNoKeys, nullptr, "2.6.9", "connection",
     "Return this connection's name"}),
    in_proxy(Id::kClientSetName, {"client|setname", 3, 0, kNoKeys, nullptr, "2.6.9", "connection",
     "Give this connection a name"}),
    in_proxy(Id::kClientSetInfo, {"client|setinfo", 4, 0, kNoKeys, nullptr, "7.2.0", "connection",
     "Record the name or version of the client library"}),
    in_proxy(Id::kClientList, {"client|list", -2, kAdmin, kNoKeys, nullptr, "2.4.0", "connection",
     "Describe the connections of this proxy"}),
    in_proxy(Id::kClientInfo, {"client|info", 2, 0, kNoKeys, nullptr, "6.2.0", "connection",
     "Describe this connection"}),
    in_proxy(Id::kClientNoEvict,
     {"client|no-evict", 3, kAdmin, kNoKeys, nullptr, "7.0.0", "connection",
     "Keep this connection open while its replies are unread"}),
    in_proxy(Id::kClientNoTouch, {"client|no-touch", 3, 0, kNoKeys, nullptr, "7.2.0", "connection",
     "Keep the reads of this connection from counting for eviction"}),
    in_proxy(Id::kClientReply,
     {"client|reply", 3, kNotInMulti, kNoKeys, nullptr, "3.2.0", "connection",
     "Turn this connection's replies on or off"}),
    in_proxy(Id::kClientUnblock,
     {"client|unblock", -3, kAdmin | kNotInMulti, kNoKeys, nullptr, "5.0.0", "connection",
     "End the wait of a client of this proxy"}),
    in_proxy(Id::kHelp, {"client|help", 2, 0, kNoKeys, nullptr, "5.0.0", "connection",
     "List the subcommands of CLIENT"}),
    in_proxy(Id::kCommandCount, {"command|count", 2, 0, kNoKeys, nullptr, "2.8.13", "server",
     "Count the supported commands"}),
    in_proxy(Id::kCommandDocs, {"command|docs", -2, 0, kNoKeys, nullptr, "7.0.0", "server",
     "Return the summaries and the arguments of commands"}),
    in_proxy(Id::kCommandGetKeys, {"command|getkeys", -3, 0, kNoKeys, nullptr, "2.8.13", "server",
     "Return the keys among the arguments of a command"}),
    in_proxy(Id::kCommandGetKeys,
     {"command|getkeysandflags", -3, kSinceLevel4, kNoKeys, nullptr, "7.0.0", "server",
     "Return the keys of a command, and whether it reads or changes them"}),
    in_proxy(Id::kCommandInfo, {"command|info", -2, 0, kNoKeys, nullptr, "2.8.13", "server",
     "Return the arity, flags and key positions of commands"}),
    in_proxy(Id::kCommandList, {"command|list", -2, 0, kNoKeys, nullptr, "7.0.0", "server",
     "List the names of the supported commands"}),
    in_proxy(Id::kHelp, {"command|help", 2, 0, kNoKeys, nullptr, "5.0.0", "server",
     "List the subcommands of COMMAND"}),
    in_proxy(Id::kConfigGet, {"config|get", -3, kAdmin, kNoKeys, nullptr, "2.0.0", "server",
     "Return the settings that match a pattern"}),
    in_proxy(Id::kConfigSet, {"config|set", -4, kAdmin, kNoKeys, nullptr, "2.0.0", "server",
     "Change settings of the cluster or of this proxy"}),
    in_proxy(Id::kHelp, {"config|help", 2, 0, kNoKeys, nullptr, "5.0.0", "server",
     "List the subcommands of CONFIG"}),
    in_proxy(Id::kServer, {"config|resetstat", 2, kAdmin, kNoKeys, nullptr, "2.0.0", "server",
     "Reset the statistics that INFO reports"}),
    in_proxy(Id::kServer, {"config|rewrite", 2, kAdmin, kNoKeys, nullptr, "2.8.0", "server",
     "Check that the present settings survive a restart"}),
    in_proxy(Id::kClientKill,
     {"client|kill", -3, kAdmin | kNotInMulti, kNoKeys, nullptr, "2.4.0", "connection",
     "Close the connections of this proxy that match the filters"}),
    in_proxy(Id::kClientPause,
     {"client|pause", -3, kAdmin | kSinceLevel4, kNoKeys, nullptr, "3.0.0", "connection",
     "Hold back the writes, or all commands, of this proxy's clients for a while"}),
    in_proxy(Id::kClientPause,
     {"client|unpause", 2, kAdmin | kSinceLevel4, kNoKeys, nullptr, "6.2.0", "connection",
     "End this proxy's pause of writes"}),
    in_proxy(Id::kMonitor,
     {"monitor", 1, kAdmin | kNotInMulti | kSinceLevel4, kNoKeys, nullptr, "1.0.0", "server",
     "Show every command that this proxy accepts from now on"}),
    in_proxy(Id::kServer, {"role", 1, kFast | kAdmin, kNoKeys, nullptr, "2.8.12", "server",
     "Return 'master', because every proxy takes writes"}),
    in_proxy(Id::kServer, {"lastsave", 1, kFast | kAdmin, kNoKeys, nullptr, "1.0.0", "server",
     "Return the Unix time at which this proxy started"}),
    in_proxy(Id::kServer, {"save", 1, kAdmin | kNotInMulti, kNoKeys, nullptr, "1.0.0", "server",
     "Refused; use 'annulus backup'"}),
    in_proxy(Id::kServer, {"bgsave", -1, kAdmin | kNotInMulti, kNoKeys, nullptr, "1.0.0", "server",
     "Refused; use 'annulus backup'"}),
    in_proxy(Id::kServer,
     {"bgrewriteaof", 1, kAdmin | kNotInMulti, kNoKeys, nullptr, "1.0.0", "server",
     "Refused; the cluster trims its logs by itself"}),
    in_proxy(Id::kServer,
     {"shutdown", -1, kAdmin | kNotInMulti, kNoKeys, nullptr, "1.0.0", "server",
     "Refused; send SIGTERM to the process"}),
    {"slowlog", -2, 0, kNoKeys, nullptr, "2.2.12", "server",
     "Inspect the commands that waited long for the cluster"},
    in_proxy(Id::kServer, {"slowlog|get", -2, kAdmin, kNoKeys, nullptr, "2.2.12", "server",
     "Return this proxy's slow commands, newest first"}),
    in_proxy(Id::kServer, {"slowlog|len", 2, kAdmin, kNoKeys, nullptr, "2.2.12", "server",
     "Count the entries of the slow log"}),
    in_proxy(Id::kServer, {"slowlog|reset", 2, kAdmin, kNoKeys, nullptr, "2.2.12", "server",
     "Empty the slow log"}),
    in_proxy(Id::kHelp, {"slowlog|help", 2, 0, kNoKeys, nullptr, "6.2.0", "server",
     "List the subcommands of SLOWLOG"}),
    in_proxy(Id::kServer, {"cluster", -2, 0, kNoKeys, nullptr, "3.0.0", "server",
     "Refused; clients see one server, also with partitions"}),
    in_proxy(Id::kHelp, {"function|help", 2, 0, kNoKeys, nullptr, "7.0.0", "scripting",
     "List the subcommands of FUNCTION"}),
    {"latency", -2, 0, kNoKeys, nullptr, "2.8.13", "server",
     "Answer as a server whose latency monitor is off"},
    in_proxy(Id::kServer, {"latency|latest", 2, kAdmin, kNoKeys, nullptr, "2.8.13", "server",
     "Return an empty list"}),
    in_proxy(Id::kServer, {"latency|histogram", -2, kAdmin, kNoKeys, nullptr, "7.0.0", "server",
     "Count the calls of commands by how long they waited for the cluster"}),
    in_proxy(Id::kHelp, {"latency|help", 2, 0, kNoKeys, nullptr, "2.8.13", "server",
     "List the subcommands of LATENCY"}),
    diagnostic_row("latency|doctor", 2, kAdmin, "2.8.13", "Say where to find a diagnosis"),
    diagnostic_row("latency|graph", 3, kAdmin, "2.8.13", "Report that an event has no samples"),
    diagnostic_row("latency|history", 3, kAdmin, "2.8.13", "Return an empty list"),
    diagnostic_row("latency|reset", -2, kAdmin, "2.8.13", "Return 0, because there are no events"),
    diagnostic_row("memory|doctor", 2, 0, "4.0.0", "Say where to find a diagnosis"),
    diagnostic_row("memory|malloc-stats", 2, 0, "4.0.0", "Report that the allocator has none"),
    diagnostic_row("memory|purge", 2, 0, "4.0.0", "Do nothing; accepted for compatibility"),
    diagnostic_row("memory|stats", 2, 0, "4.0.0", "Return the bytes and the keys in the store"),
    diagnostic_row("lolwut", -1, kReads | kFast, "5.0.0", "Return the version"),
    {"acl", -2, kSinceLevel3, kNoKeys, nullptr, "6.0.0", "server",
     "Manage users and their permissions"},
    acl_row("acl|cat", -2, 0, "List the categories, or the commands in one"),
    acl_row("acl|deluser", -3, kAdmin | kNotInMulti, "Remove users, and close their connections"),
    acl_row("acl|dryrun", -4, kAdmin, "Tell whether a user may run a command"),
    acl_row("acl|genpass", -2, 0, "Return a random password"),
    acl_row("acl|getuser", 3, kAdmin, "Describe a user"),
    acl_row("acl|list", 2, kAdmin, "List the users with their rules"),
    acl_row("acl|load", 2, kAdmin, "Refused; users are part of the replicated state"),
    acl_row("acl|log", -2, kAdmin, "List what this proxy has refused, or with RESET forget it"),
    acl_row("acl|save", 2, kAdmin, "Refused; users are part of the replicated state"),
    acl_row("acl|setuser", -3, kAdmin | kNotInMulti, "Create or change a user"),
    acl_row("acl|users", 2, kAdmin, "List the names of the users"),
    acl_row("acl|whoami", 2, 0, "Return the name of this connection's user"),
    in_proxy(Id::kHelp, {"acl|help", 2, kSinceLevel3, kNoKeys, nullptr, "6.0.0", "server",
     "List the subcommands of ACL"}),
    {"module", -2, 0, kNoKeys, nullptr, "4.0.0", "server",
     "Answer as a server that has no modules"},
    in_proxy(Id::kServer, {"module|list", 2, kAdmin, kNoKeys, nullptr, "4.0.0", "server",
     "Return an empty list"}),
    in_proxy(Id::kHelp, {"module|help", 2, 0, kNoKeys, nullptr, "5.0.0", "server",
     "List the subcommands of MODULE"}),
});
// clang-format on

}  // namespace

std::span<const CommandInfo> proxy_commands() { return kProxyCommands; }

}  // namespace annulus::statemachine::kv::redis
