// XINFO, which describes a stream, its groups and their consumers.
#include <algorithm>
#include <array>

#include "services/redis/families.h"
#include "services/redis/streams/stream_call.h"

namespace annulus::statemachine::kv::redis {
namespace {

void write_property(Output& reply, std::string_view name, std::uint64_t count) {
  reply.bulk(name);
  reply.count(count);
}

void write_property(Output& reply, std::string_view name, std::string_view text) {
  reply.bulk(name);
  reply.bulk(text);
}

void write_property(Output& reply, std::string_view name, StreamId id) {
  write_property(reply, name, StreamIdText(id).view());
}

std::optional<Stream> open_for_xinfo(Call& call) {
  std::optional<Stream> stream = open_stream(call, 2);
  if (!stream || stream->exists()) return stream;
  call.error(kNoSuchKey);
  return std::nullopt;
}

/// Writes three properties.
void write_group_position(Output& reply, const Stream& stream, const GroupPosition& position) {
  write_property(reply, "last-delivered-id", position.last_delivered);
  reply.bulk("entries-read");
  position.entries_read == Stream::kUnknownCount ? reply.null()
                                                 : reply.count(position.entries_read);
  reply.bulk("lag");
  const std::optional<std::int64_t> lag =
      stream.lag(position.last_delivered, position.entries_read);
  lag ? reply.integer(*lag) : reply.null();
}

/// Writes two properties.
void write_pending_list(Output& reply, const StreamGroup& group, std::uint64_t consumer,
                        std::uint64_t count) {
  const StreamSpan all = group.pending(consumer);
  const StreamSpan listed = first_of(all, count);
  const bool names_consumers = consumer == StreamGroup::kAnyConsumer;
  write_property(reply, "pel-count", all.size);
  reply.bulk("pending");
  reply.array(listed.size);
  for (std::uint64_t rank = listed.first; rank < listed.next() && !reply.overflowed(); ++rank) {
    const PendingEntry entry = group.pending_at(rank);
    reply.array(names_consumers ? 4 : 3);
    write_stream_id(reply, entry.id);
    if (names_consumers) reply.bulk(group.consumer_name(entry.consumer));
    reply.count(entry.delivery_time_ms);
    reply.count(entry.delivery_count);
  }
}

void write_full_group(Output& reply, const Stream& stream, const StreamGroup& group,
                      std::uint64_t count) {
  reply.map(7);
  write_property(reply, "name", group.name());
  write_group_position(reply, stream, group.position());
  write_pending_list(reply, group, StreamGroup::kAnyConsumer, count);
  const std::uint64_t consumers = group.consumer_count();
  reply.bulk("consumers");
  reply.array(consumers);
  for (std::uint64_t i = 0; i < consumers && !reply.overflowed(); ++i) {
    const StreamConsumer consumer = group.consumer_at(i);
    reply.map(4);
    write_property(reply, "name", consumer.name);
    write_property(reply, "seen-time", consumer.seen_time_ms);
    write_pending_list(reply, group, consumer.number, count);
  }
}

/// Writes seven properties. There is no radix tree, so its sizes are derived from the blocks.
void write_stream_counters(Output& reply, const Stream& stream) {
  const StreamCounters counters = stream.counters();
  write_property(reply, "length", stream.length());
  write_property(reply, "radix-tree-keys", stream.block_count());
  write_property(reply, "radix-tree-nodes", stream.block_count() + 1);
  write_property(reply, "last-generated-id", counters.last_id);
  write_property(reply, "max-deleted-entry-id", counters.max_deleted_id);
  write_property(reply, "entries-added", counters.entries_added);
  write_property(reply, "recorded-first-entry-id", stream.first_id());
}

void write_stream_summary(Output& reply, const Stream& stream) {
  const std::uint64_t length = stream.length();
  reply.map(10);
  write_stream_counters(reply, stream);
  write_property(reply, "groups", StreamGroup::count(stream));
  reply.bulk("first-entry");
  length == 0 ? reply.null() : write_stream_entry(reply, stream.at(0));
  reply.bulk("last-entry");
  length == 0 ? reply.null() : write_stream_entry(reply, stream.at(length - 1));
}

void xinfo_stream(Call& call) {
  constexpr std::uint64_t kDefaultCount = 10;
  std::optional<Stream> stream = open_for_xinfo(call);
  if (!stream) return;
  Output& reply = call.reply();
  if (call.size() == 3) return write_stream_summary(reply, *stream);
  const bool has_count = call.size() == 6 && call.is(4, "count");
  if (!call.is(3, "full") || (call.size() != 4 && !has_count)) {
    return stream_subcommand_error(call, "XINFO");
  }
  std::int64_t given = -1;
  if (has_count && !call.integer(5, given)) return;
  const std::uint64_t count = given < 0 ? kDefaultCount : static_cast<std::uint64_t>(given);
  reply.map(9);
  write_stream_counters(reply, *stream);
  reply.bulk("entries");
  write_stream_entries(reply, *stream, first_of({0, stream->length()}, count));
  const std::uint64_t groups = StreamGroup::count(*stream);
  reply.bulk("groups");
  reply.array(groups);
  for (std::uint64_t i = 0; i < groups && !reply.overflowed(); ++i) {
    write_full_group(reply, *stream, StreamGroup::at(*stream, i), count);
  }
}

void xinfo_groups(Call& call) {
  std::optional<Stream> stream = open_for_xinfo(call);
  if (!stream) return;
  Output& reply = call.reply();
  const std::uint64_t groups = StreamGroup::count(*stream);
  reply.array(groups);
  for (std::uint64_t i = 0; i < groups && !reply.overflowed(); ++i) {
    const StreamGroup group = StreamGroup::at(*stream, i);
    reply.map(6);
    write_property(reply, "name", group.name());
    write_property(reply, "consumers", group.consumer_count());
    write_property(reply, "pending", group.pending().size);
    write_group_position(reply, *stream, group.position());
  }
}

void xinfo_consumers(Call& call) {
  std::optional<Stream> stream = open_for_xinfo(call);
  if (!stream) return;
  const std::optional<StreamGroup> group = group_of_subcommand(call, *stream);
  if (!group) return;
  Output& reply = call.reply();
  const std::uint64_t now = call.keys().calendar_time();
  const std::uint64_t consumers = group->consumer_count();
  reply.array(consumers);
  for (std::uint64_t i = 0; i < consumers && !reply.overflowed(); ++i) {
    const StreamConsumer consumer = group->consumer_at(i);
    reply.map(3);
    write_property(reply, "name", consumer.name);
    write_property(reply, "pending", group->pending(consumer.number).size);
    write_property(reply, "idle", now - std::min(now, consumer.seen_time_ms));
  }
}

void xinfo_help(Call& call) {
  write_stream_help(
      call.reply(),
      {
          "XINFO <subcommand> [<argument> ...]. Subcommands are:",
          "STREAM <key> [FULL [COUNT <count>]]",
          "    Describe a stream. FULL adds its entries, groups, consumers and pending entries.",
          "GROUPS <key>",
          "    Describe the consumer groups of a stream.",
          "CONSUMERS <key> <group>",
          "    Describe the consumers of a group.",
          "HELP",
          "    Show this text.",
      });
}

// clang-format off
constexpr auto kStreamInfoCommands = std::to_array<CommandInfo>({
    {"xinfo", -2, 0, kNoKeys, nullptr, "5.0.0", "stream",
     "Describe a stream, its groups or their consumers"},
    {"xinfo|stream", -3, kReads, kStreamAfterSubcommand, xinfo_stream, "5.0.0", "stream",
     "Describe a stream"},
    {"xinfo|groups", 3, kReads, kStreamAfterSubcommand, xinfo_groups, "5.0.0", "stream",
     "Describe the consumer groups of a stream"},
    {"xinfo|consumers", 4, kReads, kStreamAfterSubcommand, xinfo_consumers, "5.0.0", "stream",
     "Describe the consumers of a group"},
    {"xinfo|help", 2, 0, kNoKeys, xinfo_help, "5.0.0", "stream",
     "List the subcommands of XINFO"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> stream_info_commands() { return kStreamInfoCommands; }

}  // namespace annulus::statemachine::kv::redis
