// XREAD and XREADGROUP, which read from several streams and can wait for new entries.
#include "services/redis/streams/stream_reads.h"

#include <algorithm>
#include <array>
#include <map>
#include <string>

#include "services/redis/families.h"
#include "services/redis/streams/stream_call.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The arguments of either command. Routing needs them too, so parsing writes no reply.
struct ReadRequest {
  explicit ReadRequest(Arguments all);

  std::string_view error;  // If there is one, there are no keys.
  std::optional<std::uint64_t> timeout_ms;
  std::uint64_t count = 0;  // for each stream; 0 means no limit
  std::optional<std::string_view> group;
  std::string_view consumer;
  bool skips_pending = false;
  Arguments options;  // with the command's name, and without STREAMS
  Arguments keys;
  Arguments ids;

 private:
  std::string_view parse_option(Arguments all, std::size_t& index, bool is_for_group);
};

ReadRequest::ReadRequest(Arguments all) {
  const bool is_for_group = equals_ignoring_case(all[0], "xreadgroup");
  std::size_t index = 1;
  while (index < all.size() && !equals_ignoring_case(all[index], "streams")) {
    error = parse_option(all, index, is_for_group);
    if (!error.empty()) return;
  }
  const Arguments rest = all.subspan(std::min(index + 1, all.size()));
  if (rest.empty()) {
    error = kSyntaxError;
  } else if (rest.size() % 2 != 0) {
    error =
        "ERR Unbalanced XREAD list of streams: for each stream key an ID or '$' must be "
        "specified.";
  } else if (is_for_group && !group) {
    error = "ERR Missing GROUP option for XREADGROUP";
  } else {
    options = all.first(index);
    keys = rest.first(rest.size() / 2);
    ids = rest.last(rest.size() / 2);
  }
}

/// Moves `index` behind the option. Returns the error, if there is one.
std::string_view ReadRequest::parse_option(Arguments all, std::size_t& index, bool is_for_group) {
  const std::string_view word = all[index++];
  const auto is = [&](std::string_view option, std::size_t values) {
    return equals_ignoring_case(word, option) && index + values <= all.size();
  };
  std::int64_t number = 0;
  if (is("block", 1)) {
    if (!parse_integer(all[index++], number))
      return "ERR timeout is not an integer or out of range";
    if (number < 0) return "ERR timeout is negative";
    timeout_ms = static_cast<std::uint64_t>(number);
  } else if (is("count", 1)) {
    if (!parse_integer(all[index++], number)) return kNotInteger;
    count = static_cast<std::uint64_t>(std::max<std::int64_t>(number, 0));
  } else if (is("group", 2)) {
    if (!is_for_group) {
      return "ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.";
    }
    group = all[index++];
    consumer = all[index++];
  } else if (is("noack", 0)) {
    if (!is_for_group) {
      return "ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.";
    }
    skips_pending = true;
  } else {
    return kSyntaxError;
  }
  return {};
}

void find_read_keys(Arguments arguments, std::vector<Key>& keys) {
  for (const std::string_view name : ReadRequest(arguments).keys) keys.emplace_back(name);
}

/// One of the streams that a command reads.
struct ReadSource {
  std::string_view key;
  Collection* items = nullptr;  // null if XREAD has waited and the key is no stream
  StreamId after;
  bool reads_history = false;  // the consumer's pending entries, and not new ones
  bool is_in_reply = false;
  StreamSpan entries;                     // the new ones that were read
  std::vector<PendingEntry> redelivered;  // of the history
};

/// Returns false after an error.
bool resolve_source(Call& call, const ReadRequest& request, std::string_view id,
                    ReadSource& source) {
  const auto fail = [&call](std::string_view error) {
    call.error(error);
    return false;
  };
  const std::optional<StreamId> parsed = StreamId::parse(id);
  if (call.has_waited() && call.keys().type_of(source.key) != KvType::kStream) {
    if (request.group) return fail("UNBLOCKED the stream key no longer exists");
    source.after = parsed.value_or(StreamId{});
    return true;
  }
  source.items = call.keys().open(source.key, KvType::kStream);
  if (source.items == nullptr) return fail(kWrongTypeError);
  Stream stream(*source.items);
  const bool wants_last = id == "+" && call.keys().rules().has_redis_7_2();
  if (!request.group) {
    if (id == ">") {
      return fail(
          "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> "
          "<consumer> option.");
    }
    if (!parsed && id != "$" && !wants_last) return fail(kInvalidStreamId);
    source.after = parsed.value_or(stream.counters().last_id);
    if (wants_last && stream.length() != 0) {
      source.after = stream.length() == 1 ? kLowestStreamId : stream.id_at(stream.length() - 2);
    }
    return true;
  }
  const std::optional<StreamGroup> group = StreamGroup::find(stream, *request.group);
  if (!group && call.has_waited()) {
    return fail("NOGROUP the consumer group this client was blocked on no longer exists");
  }
  if (!group) {
    return fail("NOGROUP No such key '" + std::string(source.key) + "' or consumer group '" +
                std::string(*request.group) + "' in XREADGROUP with GROUP option");
  }
  if (id == "$" || wants_last) {
    const std::string subject = "The " + std::string(id) + " ID ";
    return fail("ERR " + subject +
                "is meaningless in the context of XREADGROUP: you want to read the history of this "
                "consumer by specifying a proper ID, or use the > ID to get new messages. " +
                subject + "would just return an empty result set.");
  }
  if (!parsed && id != ">") return fail(kInvalidStreamId);
  // Redis takes the highest id for ">".
  source.reads_history = parsed && parsed != kHighestStreamId;
  source.after = source.reads_history ? *parsed : group->position().last_delivered;
  return true;
}

/// An entry that was removed from the stream is listed with null in place of its fields.
void write_history(Output& reply, const ReadRequest& request, Stream& stream, ReadSource& source) {
  const StreamGroup group = *StreamGroup::find(stream, *request.group);
  const std::optional<StreamConsumer> consumer = group.find_consumer(request.consumer);
  if (!consumer) return reply.array(0);
  const StreamSpan ranks =
      first_of(group.pending(consumer->number, *source.after.next()), request.count);
  reply.array(ranks.size);
  for (std::uint64_t rank = ranks.first; rank < ranks.next() && !reply.overflowed(); ++rank) {
    const PendingEntry pending = group.pending_at(rank);
    if (const std::optional<std::uint64_t> index = stream.find(pending.id)) {
      write_stream_entry(reply, stream.at(*index));
      source.redelivered.push_back(pending);
    } else {
      reply.array(2);
      write_stream_id(reply, pending.id);
      reply.null_array();
    }
  }
}

/// Changes no stream. Returns false, and writes nothing, if none has anything to read.
bool write_sources(Output& reply, const ReadRequest& request, std::span<ReadSource> sources) {
  // A group gets an entry only once, even if its stream is named twice.
  std::map<std::string_view, StreamId> delivered;
  const std::size_t mark = reply.mark();
  std::uint64_t listed = 0;
  for (ReadSource& source : sources) {
    if (source.items == nullptr) continue;
    Stream stream(*source.items);
    if (!source.reads_history) {
      const auto earlier = delivered.find(source.key);
      const StreamId after = earlier == delivered.end() ? source.after : earlier->second;
      source.entries = first_of(stream.after(after), request.count);
      if (source.entries.size == 0) continue;
      if (request.group && &source != &sources.back()) {
        delivered[source.key] = stream.id_at(source.entries.next() - 1);
      }
    }
    source.is_in_reply = true;
    ++listed;
    if (!reply.resp3()) reply.array(2);
    reply.bulk(source.key);
    if (source.reads_history) {
      write_history(reply, request, stream, source);
    } else {
      write_stream_entries(reply, stream, source.entries);
    }
  }
  if (listed == 0) return false;
  reply.resp3() ? reply.map_at(mark, listed) : reply.array_at(mark, listed);
  return true;
}

void record_delivery(Call& call, const ReadRequest& request, const ReadSource& source) {
  Stream stream(*source.items);
  StreamGroup group = *StreamGroup::find(stream, *request.group);
  const std::uint64_t now = call.keys().calendar_time();
  const std::uint64_t consumer = touch_consumer(call, source.key, group, request.consumer);
  for (const PendingEntry& entry : source.redelivered) {
    group.put_pending({entry.id, consumer, now, entry.delivery_count + 1});
  }
  if (source.reads_history) return;
  GroupPosition position = group.position();
  for (std::uint64_t index = source.entries.first; index < source.entries.next(); ++index) {
    const StreamId id = stream.id_at(index);
    position = {id, stream.entries_read_with(index, id, position.entries_read)};
    if (!request.skips_pending) group.put_pending({id, consumer, now, 1});
  }
  group.set_position(position);
}

void record_deliveries(Call& call, const ReadRequest& request,
                       std::span<const ReadSource> sources) {
  std::uint64_t weight = 0;
  for (const ReadSource& source : sources) {
    const std::uint64_t added = request.skips_pending ? 0 : source.entries.size;
    weight += delivery_weight_max(request.consumer, added + source.redelivered.size());
  }
  if (!call.reserve(weight)) return;
  for (const ReadSource& source : sources) {
    if (source.is_in_reply) record_delivery(call, request, source);
  }
}

/// The command that the sender repeats has the id that "$" means now. Like Redis, it limits what a
/// client that has waited gets at once.
bool wait_for_entries(Call& call, const ReadRequest& request, std::span<const ReadSource> sources) {
  constexpr std::string_view kCountAfterWaiting = "1000";
  std::vector<std::string_view> retry(request.options.begin(), request.options.end());
  if (request.count == 0) {
    retry.emplace_back("COUNT");
    retry.push_back(kCountAfterWaiting);
  }
  retry.emplace_back("STREAMS");
  for (const std::string_view key : request.keys) retry.push_back(key);
  std::vector<StreamIdText> ids;
  for (const ReadSource& source : sources) ids.emplace_back(source.after);
  for (const StreamIdText& id : ids) retry.push_back(request.group ? ">" : id.view());
  return call.block(*request.timeout_ms, retry);
}

void read_streams(Call& call) {
  const ReadRequest request(call.arguments());
  if (!request.error.empty()) return call.error(request.error);
  std::vector<ReadSource> sources(request.keys.size());
  for (std::size_t i = 0; i < sources.size(); ++i) {
    sources[i].key = request.keys[i];
    if (!resolve_source(call, request, request.ids[i], sources[i])) return;
  }
  if (write_sources(call.reply(), request, sources)) {
    if (request.group && !call.reply().overflowed()) record_deliveries(call, request, sources);
  } else if (!request.timeout_ms || !wait_for_entries(call, request, sources)) {
    call.reply().null_array();
  }
}

std::uint32_t xreadgroup_growth(Arguments arguments) {
  const ReadRequest request(arguments);
  if (!request.error.empty()) return 0;
  const auto is_new = [](std::string_view id) { return id == ">"; };
  if (request.skips_pending && std::ranges::all_of(request.ids, is_new)) {
    return delivery_growth(request.consumer, 0, request.keys.size());
  }
  if (request.count == 0) return kUnboundedGrowth;
  return delivery_growth(request.consumer, request.count, request.keys.size());
}

/// As in Redis, a consumer needs only the right to read, although it changes its group.
KeyRights group_read_rights(Arguments /*arguments*/) { return kReadRight; }

// clang-format off
constexpr auto kStreamReadCommands = std::to_array<CommandInfo>({
    {"xread", -4, kReads | kBlocking, kNoKeys, read_streams, "5.0.0", "stream",
     "Return the entries after given ids, or wait for some", nullptr, find_read_keys},
    with_rights(group_read_rights,
     {"xreadgroup", -7, kWrites | kBlocking, kNoKeys, read_streams, "5.0.0", "stream",
     "Deliver new or pending entries to a consumer of a group, or wait for some",
     xreadgroup_growth, find_read_keys}),
});
// clang-format on

}  // namespace

bool may_deliver_too_much(const CommandInfo& command, Arguments arguments) {
  return command.growth == xreadgroup_growth && xreadgroup_growth(arguments) == kUnboundedGrowth;
}

std::vector<std::string> with_smaller_count(const CommandInfo& command, Arguments arguments) {
  constexpr std::uint64_t kFirstCount = 1'000;
  if (command.growth != xreadgroup_growth) return {};
  const ReadRequest request(arguments);
  if (request.count == 1 || !request.error.empty()) return {};
  const std::uint64_t count = request.count == 0 ? kFirstCount : request.count / 4;
  std::vector<std::string> words(arguments.begin(), arguments.end());
  // The last COUNT among the options is the one that applies.
  words.insert(words.begin() + std::ssize(request.options),
               {"COUNT", std::to_string(std::clamp<std::uint64_t>(count, 1, kFirstCount))});
  return words;
}

std::span<const CommandInfo> stream_read_commands() { return kStreamReadCommands; }

}  // namespace annulus::statemachine::kv::redis
