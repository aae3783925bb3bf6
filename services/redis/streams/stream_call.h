// What the commands for streams share: reading ids from arguments, opening streams and groups, and
// writing entries. A function that takes a Call has replied with an error if it returns nothing.
#pragma once

#include <algorithm>
#include <cstdint>
#include <initializer_list>
#include <optional>
#include <string_view>
#include <vector>

#include "services/redis/call.h"
#include "services/redis/streams/stream_group.h"

namespace annulus::statemachine::kv::redis {

constexpr std::string_view kInvalidStreamId =
    "ERR Invalid stream ID specified as stream command argument";
/// The key of a subcommand.
constexpr KeyRange kStreamAfterSubcommand{2, 2, 1};

std::optional<StreamId> stream_id_argument(Call& call, std::size_t index);
/// Reads all arguments from `first` on.
std::optional<std::vector<StreamId>> stream_id_arguments(Call& call, std::size_t first);
// These also accept "-", "+", and "(" before an id that is excluded. The result is inclusive.
std::optional<StreamId> stream_interval_start(Call& call, std::size_t index);
std::optional<StreamId> stream_interval_end(Call& call, std::size_t index);

std::optional<Stream> open_stream(Call& call, std::size_t index);
/// Finds the group of a command whose arguments 1 and 2 are the key and the group.
std::optional<StreamGroup> group_of_command(Call& call, Stream& stream);
/// Finds the group of a subcommand, whose arguments 2 and 3 are the key and the group.
std::optional<StreamGroup> group_of_subcommand(Call& call, Stream& stream);
/// Returns the number of a consumer of the stream in `key`, which it creates if necessary.
std::uint64_t touch_consumer(Call& call, std::string_view key, StreamGroup& group,
                             std::string_view name);
void stream_subcommand_error(Call& call, std::string_view container);

/// The growth of a command that adds an entry or a group, and may create the stream for it.
std::uint32_t new_stream_growth(Arguments arguments);
/// The most by which one stream grows when `entries` of it are given to a consumer.
std::uint64_t delivery_weight_max(std::string_view consumer, std::uint64_t entries);
/// The growth to declare for `streams` such deliveries. A high count is mostly far above what is
/// there, and would be refused long before the memory limit. It therefore gives kUnboundedGrowth.
std::uint32_t delivery_growth(std::string_view consumer, std::uint64_t entries,
                              std::uint64_t streams = 1);

/// A COUNT option, for which 0 means no limit.
inline StreamSpan first_of(StreamSpan span, std::uint64_t count) {
  return {span.first, count == 0 ? span.size : std::min(span.size, count)};
}

inline void write_stream_id(Output& reply, StreamId id) { reply.bulk(StreamIdText(id).view()); }
void write_stream_entry(Output& reply, const StreamEntry& entry);
/// Writes them as an array.
void write_stream_entries(Output& reply, const Stream& stream, StreamSpan entries);
void write_stream_help(Output& reply, std::initializer_list<std::string_view> lines);

}  // namespace annulus::statemachine::kv::redis
