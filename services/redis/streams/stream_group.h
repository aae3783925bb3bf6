// A consumer group of a stream, with its consumers and its pending entries, which are those that
// were delivered and not acknowledged. Groups and consumers have numbers, so that no name is
// repeated for each entry.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/redis/streams/stream.h"

namespace annulus::statemachine::kv::redis {

struct GroupPosition {
  StreamId last_delivered;
  std::uint64_t entries_read = Stream::kUnknownCount;
};

struct StreamConsumer {
  std::string name;
  std::uint64_t number = 0;
  std::uint64_t seen_time_ms = 0;
};

/// The entry itself may have been removed from the stream.
struct PendingEntry {
  StreamId id;
  std::uint64_t consumer = 0;  // its number
  std::uint64_t delivery_time_ms = 0;
  std::uint64_t delivery_count = 0;

  /// It is 0 if the calendar was set back to before the delivery.
  std::int64_t idle_ms(std::uint64_t now_ms) const {
    return static_cast<std::int64_t>(now_ms - std::min(now_ms, delivery_time_ms));
  }
};

/// It refers to its Stream. Groups and consumers are indexed in the order of their names. These are
/// the items (see stream_items.h), where G stands for kGroupContent and the group's number:
///
///   kGroup name           -> StreamGroup::Record
///   G 'c' name            -> the consumer's number and its seen time, as two u64le
///   G 'n' consumer        -> the consumer's name
///   G 'o' consumer id     -> nothing; the consumer owns this pending entry
///   G 'p' id              -> the consumer, the delivery time and the delivery count, as numbers
class StreamGroup {
 public:
  static constexpr std::uint64_t kAnyConsumer = 0;
  /// What put_pending() adds at most: two items with ten numbers between them.
  static constexpr std::uint64_t kPendingWeightMax =
      2 * item_weight(2, 0) + 10 * stream_items::kNumberBytesMax;
  /// What touch_consumer() adds at most: two items, each with the name.
  static constexpr std::uint64_t consumer_weight_max(std::string_view name) {
    return 2 * item_weight(2 + 3 * stream_items::kNumberBytesMax + name.size(), 0);
  }

  static std::uint64_t count(const Stream& stream);
  static StreamGroup at(Stream& stream, std::uint64_t index);
  static std::optional<StreamGroup> find(Stream& stream, std::string_view name);
  /// Returns nothing if the stream has a group of this name.
  static std::optional<StreamGroup> create(Stream& stream, std::string_view name,
                                           const GroupPosition& position);
  /// The object must not be used afterwards.
  void destroy();

  std::string_view name() const { return std::string_view(key_).substr(1); }
  GroupPosition position() const { return {record_.last_delivered.get(), record_.entries_read}; }
  void set_position(const GroupPosition& position);

  std::uint64_t consumer_count() const;
  StreamConsumer consumer_at(std::uint64_t index) const;
  std::optional<StreamConsumer> find_consumer(std::string_view name) const;
  /// The result is valid as long as an item of the collection.
  std::string_view consumer_name(std::uint64_t number) const;
  /// Sets the seen time of a consumer, which is created if need be. Returns its number.
  std::uint64_t touch_consumer(std::string_view name, std::uint64_t time_ms);
  /// Its pending entries are removed, too. Returns how many those were.
  std::uint64_t remove_consumer(const StreamConsumer& consumer);

  /// The ranks of the pending entries from `first` to `last`, inclusive. They are valid for
  /// pending_at() until the stream changes.
  StreamSpan pending(std::uint64_t consumer = kAnyConsumer, StreamId first = kLowestStreamId,
                     StreamId last = kHighestStreamId) const;
  PendingEntry pending_at(std::uint64_t rank) const;
  std::optional<PendingEntry> find_pending(StreamId id) const;
  /// Adds or replaces a pending entry. Its consumer exists.
  void put_pending(const PendingEntry& entry);
  /// Returns false if the entry was not pending.
  bool remove_pending(StreamId id);

 private:
  struct Record {
    u64le number{};
    stream_items::FixedId last_delivered;
    u64le entries_read{};
  };
  static_assert(sizeof(Record) == 32);

  StreamGroup(Stream& stream, const Item& item);

  Collection& items() const { return stream_->items(); }
  std::string prefix(char kind) const;
  std::string prefix(char kind, std::uint64_t consumer) const;

  Stream* stream_;
  std::string key_;
  Record record_;
};

}  // namespace annulus::statemachine::kv::redis
