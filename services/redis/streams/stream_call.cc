#include "services/redis/streams/stream_call.h"

#include <string>

namespace annulus::statemachine::kv::redis {
namespace {

std::optional<StreamId> interval_bound(Call& call, std::size_t index, bool is_end) {
  const std::string_view text = call[index];
  if (text == "-") return kLowestStreamId;
  if (text == "+") return kHighestStreamId;
  const bool is_excluded = text.starts_with('(');
  std::optional<StreamId> id =
      StreamId::parse(text.substr(is_excluded ? 1 : 0), is_end ? UINT64_MAX : 0);
  if (!id) {
    call.error(kInvalidStreamId);
  } else if (is_excluded) {
    id = is_end ? id->previous() : id->next();
    if (!id) {
      call.error(is_end ? "ERR invalid end ID for the interval"
                        : "ERR invalid start ID for the interval");
    }
  }
  return id;
}

}  // namespace

std::optional<StreamId> stream_id_argument(Call& call, std::size_t index) {
  const std::optional<StreamId> id = StreamId::parse(call[index]);
  if (!id) call.error(kInvalidStreamId);
  return id;
}

std::optional<std::vector<StreamId>> stream_id_arguments(Call& call, std::size_t first) {
  std::vector<StreamId> ids;
  for (std::size_t i = first; i < call.size(); ++i) {
    const std::optional<StreamId> id = stream_id_argument(call, i);
    if (!id) return std::nullopt;
    ids.push_back(*id);
  }
  return ids;
}

std::optional<StreamId> stream_interval_start(Call& call, std::size_t index) {
  return interval_bound(call, index, false);
}

std::optional<StreamId> stream_interval_end(Call& call, std::size_t index) {
  return interval_bound(call, index, true);
}

std::optional<Stream> open_stream(Call& call, std::size_t index) {
  Collection* const items = call.open(index, KvType::kStream);
  if (items == nullptr) return std::nullopt;
  return Stream(*items);
}

std::optional<StreamGroup> group_of_command(Call& call, Stream& stream) {
  std::optional<StreamGroup> group = StreamGroup::find(stream, call[2]);
  if (!group) {
    call.error("NOGROUP No such key '" + std::string(call[1]) + "' or consumer group '" +
               std::string(call[2]) + "'");
  }
  return group;
}

std::optional<StreamGroup> group_of_subcommand(Call& call, Stream& stream) {
  std::optional<StreamGroup> group = StreamGroup::find(stream, call[3]);
  if (!group) {
    call.error("NOGROUP No such consumer group '" + std::string(call[3]) + "' for key name '" +
               std::string(call[2]) + "'");
  }
  return group;
}

std::uint64_t touch_consumer(Call& call, std::string_view key, StreamGroup& group,
                             std::string_view name) {
  if (call.events() != nullptr && !group.find_consumer(name)) {
    call.notify(kStreamEvents, "xgroup-createconsumer", key);
  }
  return group.touch_consumer(name, call.keys().calendar_time());
}

void stream_subcommand_error(Call& call, std::string_view container) {
  call.error("ERR unknown subcommand or wrong number of arguments for '" + std::string(call[1]) +
             "'. Try " + std::string(container) + " HELP.");
}

std::uint32_t new_stream_growth(Arguments arguments) {
  constexpr std::uint64_t kHeadBytes = 80;  // with the item for templates
  constexpr std::uint64_t kItemBytes = 48;  // an id and a template's number, or a group's record
  std::uint64_t bytes = Call::kNewKeyGrowth + kHeadBytes + kItemBytes;
  for (const std::string_view argument : arguments) {
    bytes += stream_items::kNumberBytesMax + argument.size();
  }
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes, kUnboundedGrowth - 1));
}

std::uint64_t delivery_weight_max(std::string_view consumer, std::uint64_t entries) {
  return Call::kNewKeyGrowth + StreamGroup::consumer_weight_max(consumer) +
         entries * StreamGroup::kPendingWeightMax;
}

std::uint32_t delivery_growth(std::string_view consumer, std::uint64_t entries,
                              std::uint64_t streams) {
  constexpr std::uint64_t kDeclaredBytesMax = 512U << 10U;
  if (entries > kDeclaredBytesMax) return kUnboundedGrowth;
  const std::uint64_t bytes = streams * delivery_weight_max(consumer, entries);
  return bytes > kDeclaredBytesMax ? kUnboundedGrowth : static_cast<std::uint32_t>(bytes);
}

void write_stream_entry(Output& reply, const StreamEntry& entry) {
  reply.array(2);
  write_stream_id(reply, entry.id);
  reply.array(2 * entry.field_count());
  entry.for_each_field([&reply](std::string_view name, std::string_view value) {
    reply.bulk(name);
    reply.bulk(value);
  });
}

void write_stream_entries(Output& reply, const Stream& stream, StreamSpan entries) {
  reply.array(entries.size);
  for (std::uint64_t i = entries.first; i < entries.next() && !reply.overflowed(); ++i) {
    write_stream_entry(reply, stream.at(i));
  }
}

void write_stream_help(Output& reply, std::initializer_list<std::string_view> lines) {
  reply.array(lines.size());
  for (const std::string_view line : lines) reply.simple(line);
}

}  // namespace annulus::statemachine::kv::redis
