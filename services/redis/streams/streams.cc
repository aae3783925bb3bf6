// The commands that add, list and remove the entries of a stream.
#include <algorithm>
#include <array>

#include "services/redis/families.h"
#include "services/redis/streams/stream_call.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The options of XADD and XTRIM that remove old entries.
class TrimOptions {
 public:
  static bool begin_at(const Call& call, std::size_t index) {
    return index + 1 < call.size() &&
           (call.is(index, "maxlen") || call.is(index, "minid") || call.is(index, "limit"));
  }

  /// Reads the option at `index`, and moves that behind it. Returns false after an error.
  bool parse(Call& call, std::size_t& index) {
    if (call.is(index, "limit")) {
      index += 2;
      return parse_count(call, index - 1, limit_, "ERR The LIMIT argument must be >= 0.");
    }
    if (has_threshold()) {
      call.error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
      return false;
    }
    const bool is_length = call.is(index++, "maxlen");
    if (index + 1 < call.size() && (call[index] == "~" || call[index] == "=")) {
      is_approximate_ = call[index++] == "~";
    }
    if (is_length) {
      return parse_count(call, index++, length_max_, "ERR The MAXLEN argument must be >= 0.");
    }
    id_min_ = stream_id_argument(call, index++);
    return id_min_.has_value();
  }

  /// Returns false after an error about how the options are combined.
  bool check(Call& call, bool needs_threshold) const {
    if (limit_.value_or(0) != 0 && !has_threshold()) {
      call.error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
    } else if (needs_threshold && !has_threshold()) {
      call.error("ERR syntax error, XTRIM must be called with a trimming strategy");
    } else if (limit_ && !is_approximate_) {
      call.error("ERR syntax error, LIMIT cannot be used without the special ~ option");
    } else {
      return true;
    }
    return false;
  }

  /// Returns how many entries were removed.
  std::uint64_t apply(Call& call, Stream& stream) const {
    std::uint64_t count = 0;
    if (length_max_) count = stream.length() - std::min(stream.length(), *length_max_);
    if (id_min_) count = stream.between(*id_min_, kHighestStreamId).first;
    if (is_approximate_) {
      const StreamSpan allowed = first_of({0, count}, limit_.value_or(kDefaultLimit));
      count = stream.round_down_to_blocks(allowed.size);
    }
    stream.remove_oldest(count);
    if (count != 0) call.notify(kStreamEvents, "xtrim", call[1]);
    return count;
  }

 private:
  static constexpr std::uint64_t kDefaultLimit = 100 * Stream::kBlockEntriesMax;

  static bool parse_count(Call& call, std::size_t index, std::optional<std::uint64_t>& count,
                          std::string_view if_negative) {
    std::int64_t value = 0;
    if (!call.integer(index, value)) return false;
    if (value < 0) call.error(if_negative);
    count = static_cast<std::uint64_t>(value);
    return value >= 0;
  }

  bool has_threshold() const { return length_max_ || id_min_; }

  std::optional<std::uint64_t> length_max_;
  std::optional<StreamId> id_min_;
  std::optional<std::uint64_t> limit_;
  bool is_approximate_ = false;
};

/// The id argument of XADD. It may leave the sequence, or both parts, to the stream.
struct RequestedId {
  std::optional<std::uint64_t> ms;
  std::optional<std::uint64_t> sequence;

  static std::optional<RequestedId> parse(std::string_view text) {
    if (text == "*") return RequestedId{};
    const bool has_sequence = !text.ends_with("-*") || text.find('-') != text.size() - 2;
    const std::optional<StreamId> id =
        StreamId::parse(has_sequence ? text : text.substr(0, text.size() - 2));
    if (!id) return std::nullopt;
    return RequestedId{id->ms, has_sequence ? std::optional(id->sequence) : std::nullopt};
  }

  /// The result is not above `last` if the request cannot be met.
  StreamId resolve(StreamId last, std::uint64_t now_ms) const {
    if (!ms) return std::max(StreamId{now_ms, 0}, last.next().value_or(last));
    return {*ms, sequence.value_or(*ms == last.ms ? last.sequence + 1 : 0)};
  }
};

void xadd(Call& call) {
  TrimOptions trim;
  bool may_create = true;
  std::size_t index = 2;
  while (TrimOptions::begin_at(call, index) || call.is(index, "nomkstream")) {
    if (call.is(index, "nomkstream")) {
      may_create = false;
      ++index;
    } else if (!trim.parse(call, index)) {
      return;
    }
  }
  const std::optional<RequestedId> requested =
      RequestedId::parse(index < call.size() ? call[index++] : "*");
  if (!requested) return call.error(kInvalidStreamId);
  if (!trim.check(call, false)) return;
  const Arguments fields = call.arguments().subspan(index);
  if (fields.empty() || fields.size() % 2 != 0) return call.arity_error();
  if (requested->ms == 0U && requested->sequence == 0U) {
    return call.error("ERR The ID specified in XADD must be greater than 0-0");
  }

  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  if (!stream->exists() && !may_create) return call.reply().null();
  const StreamId last = stream->counters().last_id;
  if (last == kHighestStreamId) {
    return call.error(
        "ERR The stream has exhausted the last possible ID, unable to add more items");
  }
  const StreamId id = requested->resolve(last, call.keys().calendar_time());
  if (id <= last) {
    return call.error(
        "ERR The ID specified in XADD is equal or smaller than the target stream top item");
  }
  write_stream_id(call.reply(), id);
  if (call.reply().overflowed()) return;
  stream->create();
  stream->append(id, fields);
  call.notify(kStreamEvents, "xadd", call[1]);
  trim.apply(call, *stream);
}

void xtrim(Call& call) {
  TrimOptions trim;
  for (std::size_t index = 2; index < call.size();) {
    if (!TrimOptions::begin_at(call, index)) return call.error(kSyntaxError);
    if (!trim.parse(call, index)) return;
  }
  if (!trim.check(call, true)) return;
  if (std::optional<Stream> stream = open_stream(call, 1)) {
    call.reply().count(trim.apply(call, *stream));
  }
}

void xlen(Call& call) {
  if (const std::optional<Stream> stream = open_stream(call, 1))
    call.reply().count(stream->length());
}

void list_stream_range(Call& call, bool is_reversed) {
  const std::optional<StreamId> first = stream_interval_start(call, is_reversed ? 3 : 2);
  if (!first) return;
  const std::optional<StreamId> last = stream_interval_end(call, is_reversed ? 2 : 3);
  if (!last) return;
  std::int64_t count = INT64_MAX;
  for (std::size_t i = 4; i < call.size(); i += 2) {
    if (!call.is(i, "count") || i + 1 == call.size()) return call.error(kSyntaxError);
    if (!call.integer(i + 1, count)) return;
  }
  const std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  Output& reply = call.reply();
  if (count <= 0) return stream->exists() ? reply.null_array() : reply.array(0);
  const StreamSpan all = stream->between(*first, *last);
  const StreamSpan wanted = first_of(all, static_cast<std::uint64_t>(count));
  if (!is_reversed) return write_stream_entries(reply, *stream, wanted);
  reply.array(wanted.size);
  for (std::uint64_t i = 1; i <= wanted.size && !reply.overflowed(); ++i) {
    write_stream_entry(reply, stream->at(all.next() - i));
  }
}

void xrange(Call& call) { list_stream_range(call, false); }
void xrevrange(Call& call) { list_stream_range(call, true); }

void xdel(Call& call) {
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  if (!stream->exists()) return call.reply().integer(0);
  const std::optional<std::vector<StreamId>> ids = stream_id_arguments(call, 2);
  if (!ids) return;
  std::uint64_t removed = 0;
  for (const StreamId id : *ids) removed += stream->remove(id) ? 1 : 0;
  if (removed != 0) call.notify(kStreamEvents, "xdel", call[1]);
  call.reply().count(removed);
}

void xsetid(Call& call) {
  const std::optional<StreamId> last = stream_id_argument(call, 2);
  if (!last) return;
  std::int64_t added = -1;
  StreamId deleted;
  for (std::size_t i = 3; i < call.size(); i += 2) {
    if (i + 1 < call.size() && call.is(i, "entriesadded")) {
      if (!call.integer(i + 1, added)) return;
      if (added < 0) return call.error("ERR entries_added must be positive");
    } else if (i + 1 < call.size() && call.is(i, "maxdeletedid")) {
      const std::optional<StreamId> id = stream_id_argument(call, i + 1);
      if (!id) return;
      if (*last < *id) {
        return call.error(
            "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
      }
      deleted = *id;
    } else {
      return call.error(kSyntaxError);
    }
  }
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  if (!stream->exists()) return call.error(kNoSuchKey);
  if (stream->after(*last).size != 0) {
    return call.error("ERR The ID specified in XSETID is smaller than the target stream top item");
  }
  if (added >= 0 && static_cast<std::uint64_t>(added) < stream->length()) {
    return call.error(
        "ERR The entries_added specified in XSETID is smaller than the target stream length");
  }
  StreamCounters counters = stream->counters();
  counters.last_id = *last;
  if (added >= 0) counters.entries_added = static_cast<std::uint64_t>(added);
  if (deleted != kLowestStreamId) counters.max_deleted_id = deleted;
  stream->set_counters(counters);
  call.notify(kStreamEvents, "xsetid", call[1]);
  call.reply().ok();
}

// clang-format off
constexpr auto kStreamCommands = std::to_array<CommandInfo>({
    {"xadd", -5, kWrites | kDenyOom | kFast | kRemovesRanges, kFirstKey, xadd, "5.0.0", "stream",
     "Append an entry to a stream, and return its id", new_stream_growth},
    {"xtrim", -4, kWrites | kRemovesRanges, kFirstKey, xtrim, "5.0.0", "stream",
     "Remove the oldest entries of a stream"},
    {"xlen", 2, kReads | kFast | kHidesContent, kFirstKey, xlen, "5.0.0", "stream",
     "Count the entries of a stream"},
    {"xrange", -4, kReads, kFirstKey, xrange, "5.0.0", "stream",
     "List the entries between two ids, the oldest first"},
    {"xrevrange", -4, kReads, kFirstKey, xrevrange, "5.0.0", "stream",
     "List the entries between two ids, the newest first"},
    {"xdel", -3, kWrites | kFast, kFirstKey, xdel, "5.0.0", "stream",
     "Remove entries, and return how many existed"},
    {"xsetid", -3, kWrites | kDenyOom | kFast, kFirstKey, xsetid, "5.0.0", "stream",
     "Set the last id and the counters of a stream"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> stream_commands() { return kStreamCommands; }

}  // namespace annulus::statemachine::kv::redis
