// DUMP, and DUMP.PIECE, which reads a key of any size in several replies.
#include "services/redis/keys/dump.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <map>
#include <string>
#include <vector>

#include "services/kv/collections/fields.h"
#include "services/rdb/value_writer.h"
#include "services/redis/elements.h"
#include "services/redis/families.h"
#include "services/redis/sorted_sets/sorted_set.h"
#include "services/redis/streams/stream_group.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::size_t kDumpPieceBytes = 256U << 10U;
/// No reply is this long.
constexpr std::size_t kDumpBytesMax = 65U << 20U;
/// About what a pending entry takes in a payload.
constexpr std::size_t kDumpedPendingBytes = 40;

/// Writes a key from a cursor on, until it has `bytes_max` or the key ends. The cursor of a list is
/// a rank. That of a stream is an id, and the name of a group once the entries are done. For the
/// other types it is an element's hash, so that no change makes an element appear twice.
class KeyDumper {
 public:
  KeyDumper(KvType type, std::size_t bytes_max)
      : type_(type), bytes_max_(bytes_max), writer_(type) {}

  /// Returns false if the cursor is invalid.
  bool write(Keyspace& keys, std::string_view key, std::string_view cursor) {
    if (type_ == KvType::kStream) return write_stream(Stream(*keys.open(key, type_)), cursor);
    std::uint64_t from = 0;
    const char* const end = cursor.data() + cursor.size();
    if (const auto read = std::from_chars(cursor.data(), end, from);
        read.ec != std::errc{} || read.ptr != end) {
      return false;
    }
    if (type_ == KvType::kString) {
      writer_.add_element(keys.copy_of_string(key));
    } else if (type_ == KvType::kList) {
      write_list(*keys.open(key, type_), from);
    } else if (from > UINT32_MAX) {
      return false;
    } else if (type_ == KvType::kSortedSet) {
      write_sorted_set(SortedSet(*keys.open(key, type_)), static_cast<std::uint32_t>(from),
                       keys.rules());
    } else {
      write_set_or_hash(*keys.open(key, type_), static_cast<std::uint32_t>(from),
                        keys.clock_offset());
    }
    return true;
  }

  const std::string& next_cursor() const { return next_cursor_; }
  std::string finish_payload() { return writer_.finish_payload(); }

 private:
  bool is_full() const { return writer_.bytes() >= bytes_max_; }

  /// Elements with the same hash stay in one piece.
  bool stops_before(std::uint32_t hash) {
    if (std::exchange(last_hash_, hash) == hash || !is_full()) return false;
    next_cursor_ = std::to_string(hash);
    return true;
  }

  void write_list(const Collection& list, std::uint64_t rank) {
    for (; rank < list.size() && !is_full(); ++rank) writer_.add_element(list.at(rank).value);
    if (rank < list.size()) next_cursor_ = std::to_string(rank);
  }

  void write_set_or_hash(Collection& items, std::uint32_t from, std::int64_t clock_offset) {
    std::string start;
    append_element_hash(start, from);
    // Such a hash is far shorter than a piece.
    const bool is_unsorted = type_ == KvType::kHash && Fields::is_unsorted(items);
    // An export chooses the encoding of the whole hash by its first piece.
    if (items.has_field_times()) writer_.use_field_times();
    Fields fields(items);
    for (std::uint64_t rank = is_unsorted ? fields.first_rank() : items.lower_bound(start);
         rank < items.size(); ++rank) {
      const Expiry expiry = fields.expiry_at(rank);
      if (items.has_passed(expiry)) continue;
      const std::int64_t expiry_ms =
          expiry == kNoExpiry
              ? rdb::kPersistentField
              : std::max<std::int64_t>(static_cast<std::int64_t>(expiry) - clock_offset, 1);
      const Item item = items.at(rank);
      if (from != 0 && item.key < start) continue;
      if (stops_before(element_hash_in(item.key, 0))) return;
      type_ == KvType::kSet ? writer_.add_element(element_in(item.key))
                            : writer_.add_field(element_in(item.key), item.value, expiry_ms);
    }
  }

  void write_sorted_set(const SortedSet& set, std::uint32_t from, Rules rules) {
    const auto write_member = [&](std::uint64_t rank) {
      const ScoredMember scored = set.at(rank);
      writer_.add_member(scored.member, scored.score);
    };
    if (bytes_max_ == kDumpBytesMax && rules.changes_in_bulk()) {
      // A value that is not cut into pieces can have any order.
      std::uint64_t rank = 0;
      for (; rank < set.size() && !is_full(); ++rank) write_member(rank);
      if (rank < set.size()) next_cursor_ = std::to_string(rank);
      return;
    }
    if (set.is_fully_indexed()) {
      for (std::uint64_t position = set.first_position_from(from);
           position < set.size() && !stops_before(set.hash_at(position)); ++position) {
        write_member(set.rank_at(position));
      }
      return;
    }
    std::multimap<std::uint32_t, std::uint64_t> ranks;
    for (std::uint64_t rank = 0; rank < set.size(); ++rank) {
      ranks.emplace(element_hash(set.at(rank).member), rank);
    }
    for (auto at = ranks.lower_bound(from); at != ranks.end() && !stops_before(at->first); ++at) {
      write_member(at->second);
    }
  }

  bool write_stream(Stream stream, std::string_view cursor) {
    const std::size_t space = cursor.find(' ');
    const std::optional<StreamId> from = StreamId::parse(cursor.substr(0, space));
    if (!from) return false;
    const bool is_at_groups = space != std::string_view::npos;
    if (!is_at_groups && !write_entries(stream, *from)) return true;
    // An earlier piece must not have the last id, or RESTORE.PIECE could add no entry after it.
    const StreamCounters counters = stream.counters();
    writer_.set_counters({counters.last_id, counters.max_deleted_id, counters.entries_added});
    is_at_groups ? write_groups(stream, cursor.substr(space + 1), *from)
                 : write_groups(stream, {}, kLowestStreamId);
    return true;
  }

  /// Returns false if it has stopped early.
  bool write_entries(const Stream& stream, StreamId from) {
    std::vector<std::string_view> fields;
    for (std::uint64_t i = stream.between(from, kHighestStreamId).first; i < stream.length(); ++i) {
      const StreamEntry entry = stream.at(i);
      if (is_full()) {
        next_cursor_ = StreamIdText(entry.id).view();
        return false;
      }
      fields.clear();
      entry.for_each_field([&](std::string_view name, std::string_view value) {
        fields.insert(fields.end(), {name, value});
      });
      writer_.add_entry(entry.id, fields);
    }
    return true;
  }

  void write_groups(Stream& stream, std::string_view first_name, StreamId first_pending) {
    for (std::uint64_t i = 0, count = StreamGroup::count(stream); i < count; ++i) {
      const StreamGroup group = StreamGroup::at(stream, i);
      if (group.name() < first_name) continue;
      const StreamId from = group.name() == first_name ? first_pending : kLowestStreamId;
      if (const std::optional<StreamId> next = is_full() ? from : write_group(group, from)) {
        next_cursor_.assign(StreamIdText(*next).view()).append(" ").append(group.name());
        return;
      }
    }
  }

  /// Writes all consumers. Returns the first pending entry that it has left out.
  std::optional<StreamId> write_group(const StreamGroup& group, StreamId from) {
    rdb::Group copy{std::string(group.name()), group.position().last_delivered,
                    group.position().entries_read};
    std::map<std::uint64_t, std::size_t> index_by_number;
    for (std::uint64_t i = 0, count = group.consumer_count(); i < count; ++i) {
      StreamConsumer consumer = group.consumer_at(i);
      index_by_number[consumer.number] = i;
      copy.consumers.push_back({std::move(consumer.name), consumer.seen_time_ms});
    }
    const StreamSpan pending = group.pending(StreamGroup::kAnyConsumer, from);
    const std::uint64_t end =
        pending.first + std::min<std::uint64_t>(pending.size, bytes_max_ / kDumpedPendingBytes);
    for (std::uint64_t rank = pending.first; rank < end; ++rank) {
      const PendingEntry entry = group.pending_at(rank);
      copy.pending.push_back({entry.id, entry.delivery_time_ms, entry.delivery_count,
                              index_by_number[entry.consumer]});
    }
    writer_.add_group(copy);
    if (end == pending.next()) return std::nullopt;
    return group.pending_at(end).id;
  }

  KvType type_;
  std::size_t bytes_max_;
  rdb::ValueWriter writer_;
  std::uint32_t last_hash_ = 0;
  std::string next_cursor_{kOuterCursor};
};

void dump(Call& call) {
  const std::optional<KvType> type = call.keys().type_of(call[1]);
  if (!type) return call.reply().null();
  KeyDumper dumper(*type, kDumpBytesMax);
  dumper.write(call.keys(), call[1], kOuterCursor);
  if (dumper.next_cursor() == kOuterCursor) return call.reply().bulk(dumper.finish_payload());
  call.reply().bulk_of(SIZE_MAX / 2);  // This makes the reply overflow.
}

/// Replies with the next cursor, the expiry time as PEXPIRETIME has it, and a payload.
void dump_piece(Call& call) {
  Keyspace& keys = call.keys();
  const std::optional<KvType> type = keys.type_of(call[1]);
  if (!type) return call.reply().null_array();
  const std::optional<KeyPiece> piece = dump_key_piece(keys, call[1], *type, call[2]);
  if (!piece) return call.error("ERR invalid cursor");
  call.reply().array(3);
  call.reply().bulk(piece->next_cursor);
  call.reply().integer(piece->expiry_ms);
  call.reply().bulk(piece->payload);
}

// clang-format off
constexpr auto kDumpCommands = std::to_array<CommandInfo>({
    {"dump", 2, kReads, kFirstKey, dump, "2.6.0", "generic",
     "Return a key's value in the form that RESTORE takes"},
    {"dump.piece", 3, kReads, kFirstKey, dump_piece, "7.0.0", "generic",
     "Return a piece of a key's value, continuing from a cursor"},
});
// clang-format on

}  // namespace

std::optional<KeyPiece> dump_key_piece(Keyspace& keys, std::string_view key, KvType type,
                                       std::string_view cursor) {
  KeyDumper dumper(type, kDumpPieceBytes);
  if (!dumper.write(keys, key, cursor)) return std::nullopt;
  const auto expiry = static_cast<std::int64_t>(keys.expiry_of(key));
  return KeyPiece{dumper.next_cursor(), expiry == kNoExpiry ? -1 : expiry - keys.clock_offset(),
                  dumper.finish_payload()};
}

std::span<const CommandInfo> dump_commands() { return kDumpCommands; }

}  // namespace annulus::statemachine::kv::redis
