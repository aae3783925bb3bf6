#include "services/redis/streams/stream_group.h"

namespace annulus::statemachine::kv::redis {
namespace {

using stream_items::with_id;

constexpr char kConsumerItem = 'c';
constexpr char kConsumerNameItem = 'n';
constexpr char kOwnerItem = 'o';
constexpr char kPendingItem = 'p';

constexpr std::string_view kGroupsBegin{&stream_items::kGroup, 1};
constexpr std::string_view kGroupsEnd{&stream_items::kGroupContent, 1};

struct ConsumerRecord {
  u64le number{};
  u64le seen_time_ms{};
};
static_assert(sizeof(ConsumerRecord) == 16);

std::string group_content_prefix(std::uint64_t group) {
  std::string key(1, stream_items::kGroupContent);
  stream_items::append_number(key, group);
  return key;
}

/// The ranks of the items whose keys are at least `begin` and below `end`.
StreamSpan ranks_between(const Collection& items, std::string_view begin, std::string_view end) {
  const std::uint64_t first = items.lower_bound(begin);
  return {first, items.lower_bound(end) - first};
}

StreamConsumer decode_consumer(std::string_view name, std::string_view value) {
  const auto record = stream_items::read_record<ConsumerRecord>(value);
  return {std::string(name), record.number, record.seen_time_ms};
}

PendingEntry decode_pending(StreamId id, std::string_view value) {
  PendingEntry entry{id};
  entry.consumer = stream_items::take_number(value);
  entry.delivery_time_ms = stream_items::take_number(value);
  entry.delivery_count = stream_items::take_number(value);
  return entry;
}

}  // namespace

StreamGroup::StreamGroup(Stream& stream, const Item& item)
    : stream_(&stream), key_(item.key), record_(stream_items::read_record<Record>(item.value)) {}

std::uint64_t StreamGroup::count(const Stream& stream) {
  return ranks_between(stream.items(), kGroupsBegin, kGroupsEnd).size;
}

StreamGroup StreamGroup::at(Stream& stream, std::uint64_t index) {
  return {stream, stream.items().at(stream.items().lower_bound(kGroupsBegin) + index)};
}

std::optional<StreamGroup> StreamGroup::find(Stream& stream, std::string_view name) {
  const Position found = stream.items().search(std::string(kGroupsBegin).append(name));
  if (!found.found) return std::nullopt;
  return StreamGroup(stream, stream.items().at(found.rank));
}

std::optional<StreamGroup> StreamGroup::create(Stream& stream, std::string_view name,
                                               const GroupPosition& position) {
  if (find(stream, name)) return std::nullopt;
  StreamGroup group(stream, {std::string(kGroupsBegin).append(name), ""});
  group.record_.number = stream.new_number();
  group.set_position(position);
  return group;
}

void StreamGroup::destroy() {
  const StreamSpan content = ranks_between(items(), group_content_prefix(record_.number),
                                           group_content_prefix(record_.number + 1));
  items().erase(content.first, content.size);
  items().remove(key_);
}

void StreamGroup::set_position(const GroupPosition& position) {
  record_.last_delivered = stream_items::FixedId::of(position.last_delivered);
  record_.entries_read = position.entries_read;
  items().put(key_, stream_items::record_bytes(record_));
}

std::string StreamGroup::prefix(char kind) const {
  return group_content_prefix(record_.number) + kind;
}

std::string StreamGroup::prefix(char kind, std::uint64_t consumer) const {
  std::string key = prefix(kind);
  stream_items::append_number(key, consumer);
  return key;
}

std::uint64_t StreamGroup::consumer_count() const {
  return ranks_between(items(), prefix(kConsumerItem), prefix(kConsumerNameItem)).size;
}

StreamConsumer StreamGroup::consumer_at(std::uint64_t index) const {
  const std::string begin = prefix(kConsumerItem);
  const Item item = items().at(items().lower_bound(begin) + index);
  return decode_consumer(item.key.substr(begin.size()), item.value);
}

std::optional<StreamConsumer> StreamGroup::find_consumer(std::string_view name) const {
  const std::optional<std::string_view> value = items().find(prefix(kConsumerItem).append(name));
  if (!value) return std::nullopt;
  return decode_consumer(name, *value);
}

std::string_view StreamGroup::consumer_name(std::uint64_t number) const {
  return items().find(prefix(kConsumerNameItem, number)).value_or("");
}

std::uint64_t StreamGroup::touch_consumer(std::string_view name, std::uint64_t time_ms) {
  const std::string key = prefix(kConsumerItem).append(name);
  auto record = stream_items::read_record<ConsumerRecord>(items().find(key).value_or(""));
  if (record.number == 0) {
    record.number = stream_->new_number();
    items().put(prefix(kConsumerNameItem, record.number), name);
  }
  record.seen_time_ms = time_ms;
  items().put(key, stream_items::record_bytes(record));
  return record.number;
}

std::uint64_t StreamGroup::remove_consumer(const StreamConsumer& consumer) {
  const StreamSpan owned = pending(consumer.number);
  // The pending items lie behind the owner items, so removing them keeps these ranks valid.
  for (std::uint64_t rank = owned.first; rank < owned.next(); ++rank) {
    items().remove(with_id(prefix(kPendingItem), pending_at(rank).id));
  }
  items().erase(owned.first, owned.size);
  items().remove(prefix(kConsumerNameItem, consumer.number));
  items().remove(prefix(kConsumerItem).append(consumer.name));
  return owned.size;
}

StreamSpan StreamGroup::pending(std::uint64_t consumer, StreamId first, StreamId last) const {
  if (first > last) return {};
  const std::string begin =
      consumer == kAnyConsumer ? prefix(kPendingItem) : prefix(kOwnerItem, consumer);
  return ranks_between(items(), with_id(begin, first), with_id(begin, last) + '\0');
}

PendingEntry StreamGroup::pending_at(std::uint64_t rank) const {
  Item item = items().at(rank);
  const bool is_owner_item =
      stream_items::take_bytes(item.key, prefix(0).size()).back() == kOwnerItem;
  if (!is_owner_item) return decode_pending(stream_items::take_id(item.key), item.value);
  stream_items::take_number(item.key);
  const StreamId id = stream_items::take_id(item.key);
  return find_pending(id).value_or(PendingEntry{id});
}

std::optional<PendingEntry> StreamGroup::find_pending(StreamId id) const {
  const std::optional<std::string_view> value = items().find(with_id(prefix(kPendingItem), id));
  if (!value) return std::nullopt;
  return decode_pending(id, *value);
}

void StreamGroup::put_pending(const PendingEntry& entry) {
  std::string value;
  stream_items::append_number(value, entry.consumer);
  stream_items::append_number(value, entry.delivery_time_ms);
  stream_items::append_number(value, entry.delivery_count);
  const std::string key = with_id(prefix(kPendingItem), entry.id);
  const Position place = items().search(key);
  if (place.found) {
    const std::uint64_t owner = decode_pending(entry.id, items().at(place.rank).value).consumer;
    items().replace(place.rank, {key, value});
    if (owner == entry.consumer) return;
    items().remove(with_id(prefix(kOwnerItem, owner), entry.id));
  } else {
    items().insert(place.rank, {key, value});
  }
  items().put(with_id(prefix(kOwnerItem, entry.consumer), entry.id), "");
}

bool StreamGroup::remove_pending(StreamId id) {
  const Position place = items().search(with_id(prefix(kPendingItem), id));
  if (!place.found) return false;
  const std::uint64_t owner = decode_pending(id, items().at(place.rank).value).consumer;
  items().erase(place.rank);
  items().remove(with_id(prefix(kOwnerItem, owner), id));
  return true;
}

}  // namespace annulus::statemachine::kv::redis
