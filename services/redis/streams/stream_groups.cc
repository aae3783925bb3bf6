// The commands that manage the consumer groups of a stream, and list and acknowledge their pending
// entries.
#include <array>

#include "services/redis/families.h"
#include "services/redis/streams/stream_call.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The options of XGROUP CREATE and XGROUP SETID.
struct GroupOptions {
  bool creates_stream = false;
  std::uint64_t entries_read = Stream::kUnknownCount;

  /// Returns false after an error.
  bool parse(Call& call) {
    for (std::size_t i = 5; i < call.size(); ++i) {
      if (call.is(1, "create") && call.is(i, "mkstream")) {
        creates_stream = true;
        continue;
      }
      if (!call.is(i, "entriesread") || i + 1 == call.size()) {
        stream_subcommand_error(call, "XGROUP");
        return false;
      }
      std::int64_t count = 0;
      if (!call.integer(++i, count)) return false;
      if (count < -1) {
        call.error("ERR value for ENTRIESREAD must be positive or -1");
        return false;
      }
      entries_read = count < 0 ? Stream::kUnknownCount : static_cast<std::uint64_t>(count);
    }
    return true;
  }
};

std::optional<Stream> open_for_xgroup(Call& call, bool may_be_absent = false) {
  std::optional<Stream> stream = open_stream(call, 2);
  if (!stream || stream->exists() || may_be_absent) return stream;
  call.error(
      "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to "
      "use the MKSTREAM option to create an empty stream automatically.");
  return std::nullopt;
}

void xgroup_create(Call& call) {
  GroupOptions options;
  if (!options.parse(call)) return;
  std::optional<Stream> stream = open_for_xgroup(call, options.creates_stream);
  if (!stream) return;
  if (call.size() > 8) return stream_subcommand_error(call, "XGROUP");
  const std::optional<StreamId> id =
      call[4] == "$" ? stream->counters().last_id : stream_id_argument(call, 4);
  if (!id) return;
  stream->create();
  if (!StreamGroup::create(*stream, call[3], {*id, options.entries_read})) {
    return call.error("BUSYGROUP Consumer Group name already exists");
  }
  call.notify(kStreamEvents, "xgroup-create", call[2]);
  call.reply().ok();
}

void xgroup_setid(Call& call) {
  GroupOptions options;
  if (!options.parse(call)) return;
  std::optional<Stream> stream = open_for_xgroup(call);
  if (!stream) return;
  std::optional<StreamGroup> group = group_of_subcommand(call, *stream);
  if (!group) return;
  if (call.size() > 7) return stream_subcommand_error(call, "XGROUP");
  if (call[4].starts_with('(')) return call.error(kInvalidStreamId);
  const std::optional<StreamId> id =
      call[4] == "$" ? stream->counters().last_id : stream_interval_start(call, 4);
  if (!id) return;
  group->set_position({*id, options.entries_read});
  call.notify(kStreamEvents, "xgroup-setid", call[2]);
  call.reply().ok();
}

void xgroup_destroy(Call& call) {
  std::optional<Stream> stream = open_for_xgroup(call);
  if (!stream) return;
  std::optional<StreamGroup> group = StreamGroup::find(*stream, call[3]);
  if (!group) return call.reply().integer(0);
  group->destroy();
  call.notify(kStreamEvents, "xgroup-destroy", call[2]);
  call.reply().integer(1);
}

void xgroup_createconsumer(Call& call) {
  std::optional<Stream> stream = open_for_xgroup(call);
  if (!stream) return;
  std::optional<StreamGroup> group = group_of_subcommand(call, *stream);
  if (!group) return;
  const bool is_new = !group->find_consumer(call[4]);
  if (is_new) touch_consumer(call, call[2], *group, call[4]);
  call.reply().integer(is_new ? 1 : 0);
}

std::uint32_t createconsumer_growth(Arguments arguments) {
  return static_cast<std::uint32_t>(delivery_weight_max(arguments[4], 0));
}

void xgroup_delconsumer(Call& call) {
  std::optional<Stream> stream = open_for_xgroup(call);
  if (!stream) return;
  std::optional<StreamGroup> group = group_of_subcommand(call, *stream);
  if (!group) return;
  const std::optional<StreamConsumer> consumer = group->find_consumer(call[4]);
  if (consumer) call.notify(kStreamEvents, "xgroup-delconsumer", call[2]);
  call.reply().count(consumer ? group->remove_consumer(*consumer) : 0);
}

void xgroup_help(Call& call) {
  write_stream_help(
      call.reply(),
      {
          "XGROUP <subcommand> [<argument> ...]. Subcommands are:",
          "CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
          "    Add a group that reads the entries after the id. MKSTREAM creates an absent stream.",
          "SETID <key> <group> <id|$> [ENTRIESREAD <count>]",
          "    Make a group continue after the id.",
          "DESTROY <key> <group>",
          "    Remove a group with its consumers and pending entries.",
          "CREATECONSUMER <key> <group> <consumer>",
          "    Add a consumer to a group.",
          "DELCONSUMER <key> <group> <consumer>",
          "    Remove a consumer with its pending entries.",
          "HELP",
          "    Show this text.",
      });
}

void xack(Call& call) {
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  std::optional<StreamGroup> group = StreamGroup::find(*stream, call[2]);
  if (!group) return call.reply().integer(0);
  const std::optional<std::vector<StreamId>> ids = stream_id_arguments(call, 3);
  if (!ids) return;
  std::uint64_t acknowledged = 0;
  for (const StreamId id : *ids) acknowledged += group->remove_pending(id) ? 1 : 0;
  call.reply().count(acknowledged);
}

void summarize_pending(Call& call) {
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  const std::optional<StreamGroup> group = group_of_command(call, *stream);
  if (!group) return;
  Output& reply = call.reply();
  const StreamSpan all = group->pending();
  reply.array(4);
  reply.count(all.size);
  if (all.size == 0) {
    reply.null();
    reply.null();
    return reply.null_array();
  }
  write_stream_id(reply, group->pending_at(all.first).id);
  write_stream_id(reply, group->pending_at(all.next() - 1).id);
  const std::size_t mark = reply.mark();
  const std::uint64_t consumers = group->consumer_count();
  std::uint64_t listed = 0;
  for (std::uint64_t i = 0; i < consumers && !reply.overflowed(); ++i) {
    const StreamConsumer consumer = group->consumer_at(i);
    const std::uint64_t owned = group->pending(consumer.number).size;
    if (owned == 0) continue;
    reply.array(2);
    reply.bulk(consumer.name);
    reply.bulk(NumberText(owned).view());
    ++listed;
  }
  reply.array_at(mark, listed);
}

void write_idle_pending(Call& call, const StreamGroup& group, StreamSpan ranks,
                        std::int64_t idle_ms_min, std::int64_t count) {
  Output& reply = call.reply();
  const std::uint64_t now = call.keys().calendar_time();
  const std::size_t mark = reply.mark();
  std::int64_t listed = 0;
  for (std::uint64_t rank = ranks.first;
       rank < ranks.next() && listed < count && !reply.overflowed(); ++rank) {
    const PendingEntry entry = group.pending_at(rank);
    if (entry.idle_ms(now) < idle_ms_min) continue;
    reply.array(4);
    write_stream_id(reply, entry.id);
    reply.bulk(group.consumer_name(entry.consumer));
    reply.integer(entry.idle_ms(now));
    reply.count(entry.delivery_count);
    ++listed;
  }
  reply.array_at(mark, static_cast<std::uint64_t>(listed));
}

void xpending(Call& call) {
  if (call.size() == 3) return summarize_pending(call);
  if (call.size() < 6 || call.size() > 9) return call.error(kSyntaxError);
  std::int64_t idle_ms_min = 0;
  std::size_t index = 3;
  if (call.is(index, "idle")) {
    if (!call.integer(index + 1, idle_ms_min)) return;
    if (call.size() < 8) return call.error(kSyntaxError);
    index += 2;
  }
  std::int64_t count = 0;
  if (!call.integer(index + 2, count)) return;
  const std::optional<StreamId> first = stream_interval_start(call, index);
  if (!first) return;
  const std::optional<StreamId> last = stream_interval_end(call, index + 1);
  if (!last) return;
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  const std::optional<StreamGroup> group = group_of_command(call, *stream);
  if (!group) return;
  std::uint64_t owner = StreamGroup::kAnyConsumer;
  if (index + 3 < call.size()) {
    const std::optional<StreamConsumer> consumer = group->find_consumer(call[index + 3]);
    if (!consumer) return call.reply().array(0);
    owner = consumer->number;
  }
  write_idle_pending(call, *group, group->pending(owner, *first, *last), idle_ms_min, count);
}

constexpr std::uint32_t kAddsReader = kWrites | kDenyOom | kForConsumers;

// clang-format off
constexpr auto kStreamGroupCommands = std::to_array<CommandInfo>({
    {"xgroup", -2, 0, kNoKeys, nullptr, "5.0.0", "stream",
     "Manage the consumer groups of a stream"},
    {"xgroup|create", -5, kAddsReader, kStreamAfterSubcommand, xgroup_create, "5.0.0",
     "stream", "Add a consumer group", new_stream_growth},
    {"xgroup|setid", -5, kWrites, kStreamAfterSubcommand, xgroup_setid, "5.0.0", "stream",
     "Set the id after which a group continues"},
    {"xgroup|destroy", 4, kWrites | kRemovesRanges, kStreamAfterSubcommand, xgroup_destroy, "5.0.0",
     "stream", "Remove a consumer group"},
    {"xgroup|createconsumer", 5, kAddsReader, kStreamAfterSubcommand, xgroup_createconsumer,
     "6.2.0", "stream", "Add a consumer to a group", createconsumer_growth},
    {"xgroup|delconsumer", 5, kWrites | kRemovesRanges, kStreamAfterSubcommand, xgroup_delconsumer,
     "5.0.0", "stream", "Remove a consumer, and return how many pending entries it had"},
    {"xgroup|help", 2, 0, kNoKeys, xgroup_help, "5.0.0", "stream",
     "List the subcommands of XGROUP"},
    {"xack", -4, kWrites | kFast, kFirstKey, xack, "5.0.0", "stream",
     "Acknowledge entries, and return how many were pending"},
    {"xpending", -3, kReads, kFirstKey, xpending, "5.0.0", "stream",
     "List or count the entries that a group has not acknowledged"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> stream_group_commands() { return kStreamGroupCommands; }

}  // namespace annulus::statemachine::kv::redis
