#include "tests/sim/checkers/hub_log.h"

#include <algorithm>
#include <optional>
#include <string_view>

#include "consensus/versions.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "tests/sim/cluster/cluster_plan.h"
#include "tests/sim/workloads/everything_workload.h"

namespace annulus::sim {
namespace {

namespace hub = statemachine::kv::redis;

struct Reading {
  hub::HubReading head{};
  std::vector<PublishedMessage> messages;
  bool has_gap = false;  // The hub has dropped messages that were asked for.
};

/// Returns nothing for an error.
std::optional<Reading> parse_reading(std::string_view reply, std::uint64_t cursor) {
  if (!reply.starts_with('$')) return std::nullopt;
  reply.remove_prefix(reply.find('\n') + 1);
  reply.remove_suffix(2);
  Reading reading;
  CHECK(take_wire(reply, reading.head));
  for (hub::HubRecord record{}; take_wire(reply, record); reply.remove_prefix(record.bytes)) {
    std::string_view text = reply.substr(0, record.bytes);
    hub::HubMessage message{};
    CHECK(take_wire(text, message));
    if (message.channel_bytes == hub::kMissedChannelMark) continue;
    reading.messages.push_back({std::string(text.substr(0, message.channel_bytes)),
                                std::string(text.substr(message.channel_bytes))});
  }
  reading.has_gap = reading.messages.empty() && reading.head.cursor != cursor;
  return reading;
}

/// Returns nothing unless the operation is a read of the hub.
std::optional<std::uint64_t> cursor_of(const Operation& operation) {
  const Bytes body = as_bytes(operation.body);
  if (operation.service != kKvService || !RedisRequest::is_one(body)) return std::nullopt;
  const RedisRequest command(body);
  if (command.words[0] != hub::kHubReadCommand) return std::nullopt;
  std::string_view text = command.words[1];
  hub::HubRequest request;
  CHECK(take_wire(text, request));
  return request.cursor;
}

}  // namespace

void HubLog::observe(std::uint64_t instance, statemachine::kv::KvService& store) {
  // A message may also leave a note of its channel, when it pushes an unread one out of the log.
  constexpr std::uint64_t kMessageOverheadMax = 256;
  reply_memory_.resize(kLongReplyBytesMax);
  statemachine::Replies::Entry entry{};
  statemachine::Replies replies(reply_memory_, {&entry, 1}, kLongReplyBytesMax);
  replies.set_versions(consensus::kNewestLevel, 1);
  const Draw request = hub_read(messages_.size());
  const statemachine::Command command{nullptr, as_bytes(request.body)};
  store.execute_owned(0, {&command, 1}, replies);
  const auto reading = parse_reading(as_string(replies.bytes(entry)), messages_.size());
  // There is no hub before the first client has joined it.
  if (reading ? reading->has_gap : !messages_.empty()) {
    return failure_.set("events: the hub has lost messages at instance " +
                        std::to_string(instance));
  }
  std::uint64_t allowed = std::max(weight_, limit_bytes_);
  for (const PublishedMessage& message : reading.value_or(Reading{}).messages) {
    allowed += message.channel.size() + message.payload.size() + kMessageOverheadMax;
    messages_.push_back(message);
  }
  ends_[instance] = messages_.size();
  weight_ = store.weight();
  if (weight_ <= allowed) return;
  failure_.set("eviction: instance " + std::to_string(instance) + " has left " +
               std::to_string(weight_) + " bytes in a store with a limit of " +
               std::to_string(limit_bytes_));
}

std::uint64_t HubLog::check_subscribers(const Replay& replay) const {
  std::map<Nanos, std::size_t> acknowledged{{0, 0}};  // the messages of writes answered by then
  for (std::size_t i = 0; i < replay.placed().size(); ++i) {
    const Operation& write = replay.operations()[replay.placed()[i].operation - 1];
    if (changes_nothing(write.service, as_bytes(write.body))) continue;
    acknowledged[write.returned] = ends_.at(replay.placed_at()[i]);
  }
  std::size_t highest = 0;
  for (auto& [time, end] : acknowledged) end = highest = std::max(highest, end);

  std::uint64_t judged = 0;
  for (const Operation& read : replay.operations()) {
    const std::optional<std::uint64_t> cursor = cursor_of(read);
    if (!cursor || read.returned == kNever) continue;
    const auto reading = parse_reading(read.outcome.reply, *cursor);
    if (!reading) continue;
    const std::size_t due =
        std::prev(acknowledged.lower_bound(std::max<Nanos>(read.invoked, 1)))->second;
    if (reading->head.log_next < due) {
      failure_.set("events: a subscriber finds " + std::to_string(reading->head.log_next) +
                   " messages, but acknowledged writes have raised " + std::to_string(due) + ": " +
                   describe(read));
    }
    if (reading->has_gap) continue;
    const std::uint64_t end = reading->head.cursor;
    if (end > messages_.size() ||
        !std::ranges::equal(reading->messages, std::span(messages_).first(end).subspan(*cursor))) {
      failure_.set("events: a subscriber has read other messages than one worker raises: " +
                   describe(read));
    }
    ++judged;
  }
  return judged;
}

}  // namespace annulus::sim
