// RESTORE, and RESTORE.PIECE, with which `annulus import` extends a key beyond what one command can
// carry. Both check and weigh their payload before they change anything. RESTORE collects the items
// of most values on the way, and the others are read again to store them.
#include "services/redis/keys/restore.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/collections/fields.h"
#include "services/kv/eviction/victims.h"
#include "services/kv/work_meter.h"
#include "services/rdb/value_reader.h"
#include "services/redis/elements.h"
#include "services/redis/executor.h"
#include "services/redis/families.h"
#include "services/redis/sorted_sets/sorted_set.h"
#include "services/redis/streams/stream_group.h"
#include "statemachine/batch.h"

namespace annulus::statemachine::kv::redis {
namespace {

static_assert(rdb::Group::kUnknownCount == Stream::kUnknownCount);

constexpr std::string_view kTimedRestore = "restore.timed";
constexpr std::string_view kTimedRestorePiece = "restore.piece.timed";
constexpr std::string_view kBadPayload = "ERR Bad data format";
/// Compression lets a payload stand for far more than its size. These bound the work of a command.
constexpr std::uint64_t kRestoredBytesMax = 256U << 20U;
constexpr std::uint64_t kRestoredElementsMax = 8U << 20U;
/// A longer payload is not read for routing, which would delay all other commands.
constexpr std::size_t kRoutedPayloadBytesMax = 2'048;

/// Finds by how much a value lets the state grow at most, and whether it is within the limits.
class ValueScale final : public rdb::ValueSink {
 public:
  explicit ValueScale(std::optional<KvType> type) : type_(type) {}

  std::uint64_t growth() const {
    return Call::kNewKeyGrowth + weight_ +
           (type_ == KvType::kSortedSet ? SortedSet::index_growth_max(elements_) : 0);
  }
  bool is_empty() const { return elements_ == 0; }
  /// Whether the value can follow a stream with this last id.
  bool follows(StreamId id) const { return first_id_ ? *first_id_ > id : last_id_ >= id; }

  Status on_element(std::string_view element) override {
    if (type_ == KvType::kString && element.size() > kValueBytesMax) {
      return Error{"it is a string of " + std::to_string(element.size()) +
                   " bytes, and the limit is " + std::to_string(kValueBytesMax)};
    }
    return add(element.size(), type_ == KvType::kSet
                                   ? item_weight(kElementHashBytes + element.size(), 0)
                                   : item_weight(0, element.size()));
  }

  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override {
    if (expiry_ms > kTimeMax) return Error{"a field expires in over two million years"};
    if (expiry_ms != rdb::kPersistentField) {
      weight_ += FieldTimers::timer_weight(field.size());
      if (!std::exchange(has_field_times_, true))
        weight_ += FieldTimers::kHeadWeight + sizeof(FieldTimes);
    }
    return add(field.size() + value.size(),
               item_weight(kElementHashBytes + field.size(), value.size()));
  }

  Status on_member(std::string_view member, double /*score*/) override {
    return add(member.size(), SortedSet::put_growth_max(member.size()));
  }

  Status on_entry(StreamId id, std::span<const std::string_view> fields) override {
    constexpr std::size_t kLengthBytesMax = 5;
    if (!first_id_) first_id_ = id;
    std::size_t bytes = 0;
    for (const std::string_view field : fields) bytes += field.size();
    return add(bytes, item_weight(2 * stream_items::kNumberBytesMax,
                                  bytes + (fields.size() + 2) * kLengthBytesMax));
  }

  Status on_counters(const rdb::Counters& counters) override {
    constexpr std::size_t kHeadAndTemplatesWeightMax = 1'024;
    last_id_ = counters.last_id;
    return add(0, kHeadAndTemplatesWeightMax);
  }

  Status on_group(const rdb::Group& group) override {
    constexpr std::size_t kGroupRecordBytes = 32;
    std::uint64_t name_bytes = group.name.size();
    std::uint64_t weight = item_weight(1 + group.name.size(), kGroupRecordBytes) +
                           group.pending.size() * StreamGroup::kPendingWeightMax;
    for (const rdb::Group::Consumer& consumer : group.consumers) {
      name_bytes += consumer.name.size();
      weight += StreamGroup::consumer_weight_max(consumer.name);
    }
    return add(name_bytes, weight);
  }

 private:
  [[gnu::always_inline]] Status add(std::uint64_t bytes, std::uint64_t weight) {
    weight_ += weight;
    const bool fits = bytes <= kBodyBytesMax && ++elements_ <= kRestoredElementsMax &&
                      weight_ <= kRestoredBytesMax;
    return fits ? Status() : refuse(bytes);
  }

  [[gnu::cold]] static Status refuse(std::uint64_t element_bytes) {
    if (element_bytes > kBodyBytesMax) {
      return Error{"an element has more than " + std::to_string(kBodyBytesMax) + " bytes"};
    }
    return Error{"it has more than " + std::to_string(kRestoredElementsMax) + " elements or " +
                 std::to_string(kRestoredBytesMax) + " bytes; use 'annulus import'"};
  }

  std::optional<KvType> type_;
  std::uint64_t weight_ = 0;
  std::uint64_t elements_ = 0;
  bool has_field_times_ = false;
  std::optional<StreamId> first_id_;
  StreamId last_id_;
};

/// Passes a list, a set, a sorted set or a hash without expiry times on to a scale, and collects
/// its items.
class ItemCollector final : public rdb::IgnoringSink {
 public:
  static bool accepts(const rdb::Payload& payload) {
    const KvType type = payload.type().value_or(KvType::kString);
    return type != KvType::kString && type != KvType::kStream && !payload.has_field_times();
  }

  /// `payload_bytes` is a hint for the memory that it needs.
  ItemCollector(KvType type, ValueScale& scale, std::size_t payload_bytes)
      : type_(type), scale_(scale) {
    constexpr std::size_t kUsualElementBytes = 16;
    items_.reserve(payload_bytes / kUsualElementBytes, 2 * payload_bytes);
  }

  Status on_element(std::string_view element) override {
    items_.add(type_ == KvType::kSet ? Item{key_.of(element), {}} : Item{{}, element});
    return scale_.on_element(element);
  }
  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override {
    items_.add({key_.of(field), value});
    return scale_.on_field(field, value, expiry_ms);
  }
  Status on_member(std::string_view member, double score) override {
    SortedSet::collect(items_, member, score);
    return scale_.on_member(member, score);
  }

  /// The key is absent.
  void store(Keyspace& keys, std::string_view key, Expiry expiry) {
    Collection& target = *keys.open(key, type_);
    target.set_expiry(expiry);
    if (type_ == KvType::kSortedSet) return SortedSet(target).assign(items_);
    // A packed hash keeps the order of its fields.
    if (type_ == KvType::kSet || (type_ == KvType::kHash && items_.weight() > kPackedWeightMax)) {
      count_sorting(items_.size(), items_.weight());
      items_.sort();
    }
    target.assign(items_);
  }

 private:
  KvType type_;
  ValueScale& scale_;
  ElementKey key_;
  ItemBuffer items_;
};

/// Adds a value that ValueScale has accepted to a key that is absent or has the value's type.
class ValueStorer final : public rdb::ValueSink {
 public:
  ValueStorer(Keyspace& keys, std::string_view key, KvType type, Expiry expiry)
      : keys_(keys), key_(key), type_(type), expiry_(expiry) {
    if (type == KvType::kString) return;
    items_ = keys.open(key, type);
    items_->set_expiry(expiry);
    if (type == KvType::kSortedSet) sorted_set_.emplace(*items_);
    if (type == KvType::kStream) stream_.emplace(*items_).create();
  }

  Status on_element(std::string_view element) override {
    if (type_ == KvType::kString) keys_.set_string(key_, element, expiry_);
    if (type_ == KvType::kList) items_->insert(items_->size(), {{}, element});
    if (type_ == KvType::kSet) items_->put(element_key_.of(element), {});
    return {};
  }

  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override {
    const std::int64_t time = std::min(expiry_ms + keys_.clock_offset(), kTimeMax);
    if (expiry_ms == rdb::kPersistentField) {
      Fields(*items_).put(field, value);
    } else if (time > static_cast<std::int64_t>(keys_.now())) {
      Fields(*items_).put(field, value, static_cast<Expiry>(time));
    }
    return {};
  }

  Status on_member(std::string_view member, double score) override {
    sorted_set_->put(member, score);
    return {};
  }

  Status on_entry(StreamId id, std::span<const std::string_view> fields) override {
    stream_->append(id, fields);
    return {};
  }

  Status on_counters(const rdb::Counters& counters) override {
    stream_->set_counters({counters.last_id, counters.max_deleted_id,
                           std::max(counters.entries_added, stream_->length())});
    return {};
  }

  Status on_group(const rdb::Group& from) override {
    const GroupPosition position{from.last_delivered, from.entries_read};
    std::optional<StreamGroup> group = StreamGroup::find(*stream_, from.name);
    if (!group) group = StreamGroup::create(*stream_, from.name, position);
    group->set_position(position);
    std::vector<std::uint64_t> numbers;
    numbers.reserve(from.consumers.size());
    for (const rdb::Group::Consumer& consumer : from.consumers) {
      numbers.push_back(group->touch_consumer(consumer.name, consumer.seen_time_ms));
    }
    for (const rdb::Group::Pending& entry : from.pending) {
      group->put_pending(
          {entry.id, numbers[entry.consumer], entry.delivery_time_ms, entry.delivery_count});
    }
    return {};
  }

 private:
  Keyspace& keys_;
  std::string_view key_;
  KvType type_;
  Expiry expiry_;
  Collection* items_ = nullptr;
  ElementKey element_key_;
  std::optional<SortedSet> sorted_set_;
  std::optional<Stream> stream_;
};

/// `sink` is the scale, or passes all on to it. Replies with an error if it returns false.
bool weigh_payload(Call& call, rdb::Payload& payload, const ValueScale& scale,
                   rdb::ValueSink& sink) {
  const bool is_known_dialect = payload.dialect() == rdb::Dialect::kRedis ||
                                call.executor().rules().accepts_valkey_payloads();
  if (!is_known_dialect || !payload.has_valid_footer()) {
    call.error("ERR DUMP payload version or checksum are wrong");
    return false;
  }
  Status read = payload.check_dialect();
  if (read) read = payload.read(sink);
  if (read && !scale.is_empty()) return true;
  call.error(read || payload.is_malformed()
                 ? std::string(kBadPayload)
                 : "ERR cannot restore " + rdb::quoted_name(call[1]) + ": " + read.error().message);
  return false;
}

void store_payload(Call& call, rdb::Payload& payload, Expiry expiry) {
  ValueStorer storer(call.keys(), call[1], *payload.type(), expiry);
  const Status stored = payload.read(storer);
  CHECK(stored.ok());
}

/// Routing does not know the feature level, so the result must be the same in every release.
template <std::size_t kPayloadIndex, bool kAcceptsFieldTimes = false>
std::uint32_t payload_growth(Arguments arguments) {
  if (arguments[kPayloadIndex].size() > kRoutedPayloadBytesMax) return kUnboundedGrowth;
  rdb::Payload payload(arguments[kPayloadIndex], kAcceptsFieldTimes);
  ValueScale scale(payload.type());
  return payload.read(scale) ? static_cast<std::uint32_t>(scale.growth()) : 0;
}

struct RestoreOptions {
  bool replaces = false;
  bool is_absolute = false;

  /// IDLETIME and FREQ are only checked. For eviction, a restored key is a new one.
  bool parse(Call& call) {
    std::int64_t idle_time = -1;
    std::int64_t frequency = -1;
    const auto fail = [&call](std::string_view error) {
      call.error(error);
      return false;
    };
    for (std::size_t i = 4; i < call.size(); ++i) {
      const bool has_value = i + 1 < call.size();
      if (call.is(i, "replace")) {
        replaces = true;
      } else if (call.is(i, "absttl")) {
        is_absolute = true;
      } else if (call.is(i, "idletime") && has_value && frequency < 0) {
        if (!call.integer(++i, idle_time)) return false;
        if (idle_time < 0) return fail("ERR Invalid IDLETIME value, must be >= 0");
      } else if (call.is(i, "freq") && has_value && idle_time < 0) {
        if (!call.integer(++i, frequency)) return false;
        if (frequency < 0 || frequency > 255) {
          return fail("ERR Invalid FREQ value, must be >= 0 and <= 255");
        }
      } else {
        return fail(kSyntaxError);
      }
    }
    return true;
  }
};

void restore(Call& call) {
  Keyspace& keys = call.keys();
  RestoreOptions options;
  if (!options.parse(call)) return;
  if (!options.replaces && keys.type_of(call[1])) {
    return call.error("BUSYKEY Target key name already exists.");
  }
  std::int64_t ttl = 0;
  if (!call.integer(2, ttl)) return;
  if (ttl < 0) return call.error("ERR Invalid TTL value, must be >= 0");
  const auto now = static_cast<std::int64_t>(keys.now());
  const std::int64_t origin = options.is_absolute ? keys.clock_offset() : now;
  if (ttl > kTimeMax - std::max<std::int64_t>(origin, 0)) {
    return call.error("ERR invalid expire time in 'restore' command");
  }
  rdb::Payload payload(call[3], keys.rules().has_redis_7_2());
  ValueScale scale(payload.type());
  std::optional<ItemCollector> collector;
  if (keys.rules().changes_in_bulk() && ItemCollector::accepts(payload)) {
    collector.emplace(*payload.type(), scale, call[3].size());
  }
  rdb::ValueSink& sink = collector ? static_cast<rdb::ValueSink&>(*collector) : scale;
  const auto index = static_cast<std::uint64_t>(ttl == 0 ? 0 : index_weight_at(keys.rules()));
  if (!weigh_payload(call, payload, scale, sink) || !call.reserve(scale.growth() + index)) return;
  keys.remove(call[1]);
  if (ttl == 0 || origin + ttl > now) {
    const Expiry expiry = ttl == 0 ? kNoExpiry : static_cast<Expiry>(origin + ttl);
    collector ? collector->store(keys, call[1], expiry) : store_payload(call, payload, expiry);
  }
  call.notify(kGenericEvents, "restore", call[1], EventStyle::kArrival);
  call.reply().ok();
}

/// An import gives a key its TTL after the last piece, so the volatile policies leave it alone.
bool may_be_evicted_between_pieces(Call& call) {
  const KvTable& table = call.keys().table();
  const StoredKey stored(call.keys().database(), call[1]);
  return covers_all_keys(policy_of(table, class_of(table.place_hash(stored.bytes()))));
}

void restore_piece(Call& call) {
  rdb::Payload payload(call[2], call.keys().rules().has_redis_7_2());
  ValueScale scale(payload.type());
  if (!weigh_payload(call, payload, scale, scale)) return;
  std::optional<KvType> type = call.keys().type_of(call[1]);
  // All fields of the earlier pieces may have expired. If they were evicted instead, a new hash
  // would lack them without anybody noticing.
  if (!type && payload.has_field_times() && !may_be_evicted_between_pieces(call)) {
    type = KvType::kHash;
  }
  if (!type) return call.error(kNoSuchKey);
  if (type != payload.type() || type == KvType::kString) return call.error(kWrongTypeError);
  if (type == KvType::kStream &&
      !scale.follows(Stream(*call.open(1, KvType::kStream)).counters().last_id)) {
    return call.error("ERR the ids of the piece are not above the last id of the stream");
  }
  if (!call.reserve(scale.growth())) return;
  store_payload(call, payload, call.keys().expiry_of(call[1]));
  call.notify(kGenericEvents, "restore", call[1]);
  call.reply().ok();
}

constexpr std::uint32_t kRestoreTraits = kWrites | kDenyOom | kDangerous | kSetsExpiry;
constexpr std::uint32_t kTimedRestoreTraits =
    kRestoreTraits | kInternal | kNotInScripts | kSinceLevel4;

// clang-format off
constexpr auto kRestoreCommands = std::to_array<CommandInfo>({
    {"restore", -4, kRestoreTraits, kFirstKey, restore, "2.6.0", "generic",
     "Create a key from what DUMP has returned", payload_growth<3>},
    {"restore-asking", -4, kRestoreTraits, kFirstKey, restore, "3.0.0", "server",
     "Do as RESTORE does, for MIGRATE on a node of Redis Cluster", payload_growth<3>},
    {"restore.piece", 3, kRestoreTraits, kFirstKey, restore_piece, "7.0.0",
     "generic", "Add the content of a payload to a key of the same type", payload_growth<2>},
    {kTimedRestore, -4, kTimedRestoreTraits, kFirstKey, restore, "0.5.0", "generic",
     "Do as RESTORE does, for a hash whose fields expire", payload_growth<3, true>},
    {kTimedRestorePiece, 3, kTimedRestoreTraits, kFirstKey, restore_piece, "0.5.0", "generic",
     "Do as RESTORE.PIECE does, for a hash whose fields expire", payload_growth<2, true>},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> restore_commands() { return kRestoreCommands; }

std::string_view name_for_timed_restore(const CommandInfo& command, Arguments arguments) {
  const bool is_piece = command.execute == restore_piece;
  if (!rdb::Payload(arguments[is_piece ? 2 : 3]).has_field_times()) return {};
  return is_piece ? kTimedRestorePiece : kTimedRestore;
}

}  // namespace annulus::statemachine::kv::redis
