// XCLAIM and XAUTOCLAIM, which move pending entries of a stream to another consumer.
#include <algorithm>
#include <array>
#include <map>
#include <string>

#include "services/redis/families.h"
#include "services/redis/streams/stream_call.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::size_t kClaimingConsumerArgument = 3;
constexpr std::int64_t kAutoclaimDefaultCount = 100;

struct ClaimOptions {
  std::int64_t idle_ms_min = 0;
  std::uint64_t delivery_time_ms = 0;
  std::int64_t delivery_count = -1;  // If it is negative, the delivery is counted as usual.
  bool is_forced = false;
  bool lists_only_ids = false;
  StreamId last_delivered;
};

/// Collects the changes of one command, so that none is made unless the reply fits.
class Claim {
 public:
  Claim(Call& call, const Stream& stream, StreamGroup& group, const ClaimOptions& options)
      : call_(call), stream_(stream), group_(group), options_(options) {}

  std::uint64_t claimed_count() const { return claimed_.size(); }
  /// The ids that were pending, but whose entries are no longer in the stream.
  const std::vector<StreamId>& dropped() const { return dropped_; }

  void consider(StreamId id) {
    const auto earlier = changed_.find(id);
    const std::optional<PendingEntry> pending =
        earlier == changed_.end() ? group_.find_pending(id) : earlier->second;
    const std::optional<std::uint64_t> index = stream_.find(id);
    if (!index) {
      if (pending) dropped_.push_back(id);
      return;
    }
    const std::uint64_t now = call_.keys().calendar_time();
    if (pending ? pending->idle_ms(now) < options_.idle_ms_min : !options_.is_forced) return;
    const std::uint64_t count =
        options_.delivery_count >= 0
            ? static_cast<std::uint64_t>(options_.delivery_count)
            : (pending ? pending->delivery_count : 1) + (options_.lists_only_ids ? 0 : 1);
    changed_[id] = {
        .id = id, .delivery_time_ms = options_.delivery_time_ms, .delivery_count = count};
    claimed_.push_back(*index);
  }

  void write_claimed() const {
    Output& reply = call_.reply();
    reply.array(claimed_.size());
    for (const std::uint64_t index : claimed_) {
      if (reply.overflowed()) return;
      if (options_.lists_only_ids) {
        write_stream_id(reply, stream_.id_at(index));
      } else {
        write_stream_entry(reply, stream_.at(index));
      }
    }
  }

  /// Makes the changes, unless the reply or the memory limit forbids it.
  void commit() {
    const std::string_view name = call_[kClaimingConsumerArgument];
    if (call_.reply().overflowed()) return;
    if (!changed_.empty()) {
      if (!call_.reserve(delivery_weight_max(name, changed_.size()))) return;
      const std::uint64_t consumer = touch_consumer(call_, call_[1], group_, name);
      for (auto& [id, entry] : changed_) {
        entry.consumer = consumer;
        group_.put_pending(entry);
      }
    }
    for (const StreamId id : dropped_) group_.remove_pending(id);
    if (options_.last_delivered > group_.position().last_delivered) {
      group_.set_position({options_.last_delivered, group_.position().entries_read});
    }
  }

 private:
  Call& call_;
  const Stream& stream_;
  StreamGroup& group_;
  ClaimOptions options_;
  std::map<StreamId, PendingEntry> changed_;
  std::vector<std::uint64_t> claimed_;  // indexes of entries, in the order of the reply
  std::vector<StreamId> dropped_;
};

/// Reads the options from argument `first` on. Returns false after an error.
bool parse_xclaim_options(Call& call, std::size_t first, ClaimOptions& options) {
  const auto now = static_cast<std::int64_t>(call.keys().calendar_time());
  std::int64_t time = now;
  for (std::size_t i = first; i < call.size(); ++i) {
    const bool has_value = i + 1 < call.size();
    if (call.is(i, "force")) {
      options.is_forced = true;
    } else if (call.is(i, "justid")) {
      options.lists_only_ids = true;
    } else if (has_value && call.is(i, "idle")) {
      if (!call.integer(++i, time, "ERR Invalid IDLE option argument for XCLAIM")) return false;
      time = now - std::max<std::int64_t>(time, 0);
    } else if (has_value && call.is(i, "time")) {
      if (!call.integer(++i, time, "ERR Invalid TIME option argument for XCLAIM")) return false;
    } else if (has_value && call.is(i, "retrycount")) {
      if (!call.integer(++i, options.delivery_count,
                        "ERR Invalid RETRYCOUNT option argument for XCLAIM")) {
        return false;
      }
    } else if (has_value && call.is(i, "lastid")) {
      const std::optional<StreamId> id = stream_id_argument(call, ++i);
      if (!id) return false;
      options.last_delivered = *id;
    } else {
      call.error("ERR Unrecognized XCLAIM option '" + std::string(call[i]) + "'");
      return false;
    }
  }
  options.delivery_time_ms = static_cast<std::uint64_t>(time < 0 || time > now ? now : time);
  return true;
}

void xclaim(Call& call) {
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  std::optional<StreamGroup> group = group_of_command(call, *stream);
  if (!group) return;
  ClaimOptions options;
  if (!call.integer(4, options.idle_ms_min, "ERR Invalid min-idle-time argument for XCLAIM"))
    return;
  std::vector<StreamId> ids;
  std::size_t index = 5;
  for (; index < call.size(); ++index) {
    const std::optional<StreamId> id = StreamId::parse(call[index]);
    if (!id) break;
    ids.push_back(*id);
  }
  if (!parse_xclaim_options(call, index, options)) return;
  Claim claim(call, *stream, *group, options);
  for (const StreamId id : ids) claim.consider(id);
  claim.write_claimed();
  claim.commit();
}

std::uint32_t xclaim_growth(Arguments arguments) {
  return delivery_growth(arguments[kClaimingConsumerArgument], arguments.size() - 5);
}

void xautoclaim(Call& call) {
  constexpr std::int64_t kCountMax = INT64_MAX / 16;
  constexpr std::uint64_t kAttemptsPerEntry = 10;
  constexpr std::string_view kBadCount = "ERR COUNT must be > 0";
  ClaimOptions options{.delivery_time_ms = call.keys().calendar_time()};
  if (!call.integer(4, options.idle_ms_min, "ERR Invalid min-idle-time argument for XAUTOCLAIM")) {
    return;
  }
  const std::optional<StreamId> start = stream_interval_start(call, 5);
  if (!start) return;
  std::int64_t count = kAutoclaimDefaultCount;
  for (std::size_t i = 6; i < call.size(); ++i) {
    if (call.is(i, "justid")) {
      options.lists_only_ids = true;
      continue;
    }
    if (!call.is(i, "count") || i + 1 == call.size()) return call.error(kSyntaxError);
    if (!call.integer(++i, count, kBadCount)) return;
    if (count < 1 || count > kCountMax) return call.error(kBadCount);
  }
  std::optional<Stream> stream = open_stream(call, 1);
  if (!stream) return;
  std::optional<StreamGroup> group = group_of_command(call, *stream);
  if (!group) return;

  const auto wanted = static_cast<std::uint64_t>(count);
  const StreamSpan pending = group->pending(StreamGroup::kAnyConsumer, *start);
  const std::uint64_t attempts_end = first_of(pending, wanted * kAttemptsPerEntry).next();
  Claim claim(call, *stream, *group, options);
  std::uint64_t rank = pending.first;
  for (; rank < attempts_end && claim.claimed_count() + claim.dropped().size() < wanted; ++rank) {
    claim.consider(group->pending_at(rank).id);
  }
  Output& reply = call.reply();
  reply.array(3);
  write_stream_id(reply, rank < pending.next() ? group->pending_at(rank).id : kLowestStreamId);
  claim.write_claimed();
  reply.array(claim.dropped().size());
  for (const StreamId id : claim.dropped()) write_stream_id(reply, id);
  claim.commit();
}

std::uint32_t xautoclaim_growth(Arguments arguments) {
  std::int64_t count = kAutoclaimDefaultCount;
  for (std::size_t i = 6; i + 1 < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "count") &&
        (!parse_integer(arguments[i + 1], count) || count < 1)) {
      return 0;  // The command fails.
    }
  }
  return delivery_growth(arguments[kClaimingConsumerArgument], static_cast<std::uint64_t>(count));
}

// clang-format off
constexpr auto kStreamClaimCommands = std::to_array<CommandInfo>({
    {"xclaim", -6, kWrites | kFast, kFirstKey, xclaim, "5.0.0", "stream",
     "Give the named pending entries to a consumer", xclaim_growth},
    {"xautoclaim", -6, kWrites | kFast, kFirstKey, xautoclaim, "6.2.0", "stream",
     "Give pending entries that have been idle to a consumer", xautoclaim_growth},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> stream_claim_commands() { return kStreamClaimCommands; }

}  // namespace annulus::statemachine::kv::redis
