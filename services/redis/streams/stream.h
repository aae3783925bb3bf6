// The entries and counters of a stream, in these items of a Collection (see stream_items.h):
//   kHead       -> Stream::Head
//   kTemplates  -> a string for each template, which is a list of field names, each a string
//   the items of the consumer groups (stream_group.h)
//   id          -> the number of a template, or 0 and a list of its own; then the values as strings
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "services/kv/collections/collection.h"
#include "services/redis/streams/stream_items.h"

namespace annulus::statemachine::kv::redis {

/// It is valid as long as an item of the collection, and no longer than its Stream.
struct StreamEntry {
  StreamId id;
  std::string_view names;
  std::string_view values;  // The last one is stored without its length.

  std::uint64_t field_count() const;
  /// Calls `visit(name, value)` for each field.
  template <typename Visit>
  void for_each_field(const Visit& visit) const {
    std::string_view other_values = values;
    for (std::string_view other_names = names; !other_names.empty();) {
      const std::string_view name = stream_items::take_string(other_names);
      visit(name, other_names.empty() ? other_values : stream_items::take_string(other_values));
    }
  }
};

/// Consecutive positions in a sequence.
struct StreamSpan {
  std::uint64_t first = 0;
  std::uint64_t size = 0;

  std::uint64_t next() const { return first + size; }
};

struct StreamCounters {
  StreamId last_id;  // It is not below the id of any entry.
  StreamId max_deleted_id;
  std::uint64_t entries_added = 0;
};

/// It keeps a copy of the head, so a collection is changed through one Stream at a time. Entries
/// are addressed by their index, which is 0 for the oldest. They are the last items, because a tree
/// fills its pages completely only at its end.
///
/// To build a stream, call create(), append() the entries, call set_counters(), and add the groups.
class Stream {
 public:
  /// Stands for a number of read entries that deletions have made unknown.
  static constexpr std::uint64_t kUnknownCount = UINT64_MAX;
  /// Redis's default for stream-node-max-entries.
  static constexpr std::uint64_t kBlockEntriesMax = 100;

  explicit Stream(Collection& items);

  /// A stream exists without entries, too. One that does not exist can be read, and is empty.
  bool exists() const { return !items_->empty(); }
  /// Does nothing if the stream exists. All other changes require that it does.
  void create();

  StreamCounters counters() const;
  void set_counters(const StreamCounters& counters);

  std::uint64_t length() const { return head_.length; }
  StreamId id_at(std::uint64_t index) const;
  StreamEntry at(std::uint64_t index) const;
  /// Returns kLowestStreamId if there are no entries.
  StreamId first_id() const { return length() == 0 ? kLowestStreamId : id_at(0); }
  std::optional<std::uint64_t> find(StreamId id) const;
  /// The entries from `first` to `last`, inclusive.
  StreamSpan between(StreamId first, StreamId last) const;
  StreamSpan after(StreamId id) const;

  /// `id` is above the last id. `fields` are names and values in turn, at least one of each.
  void append(StreamId id, std::span<const std::string_view> fields);
  /// Returns false if there is no such entry.
  bool remove(StreamId id);
  void remove_oldest(std::uint64_t count);

  /// Redis keeps entries in blocks, and approximate trimming removes only whole ones. Here the
  /// blocks are computed. This returns how many of the oldest `count` entries fill whole blocks.
  std::uint64_t round_down_to_blocks(std::uint64_t count) const;
  std::uint64_t block_count() const;

  /// How many entries a group has read once it is given the entry `id` at `index`, if it had read
  /// `entries_read` before.
  std::uint64_t entries_read_with(std::uint64_t index, StreamId id,
                                  std::uint64_t entries_read) const;
  /// How many entries a group has yet to read. It returns nothing where Redis does not know that.
  std::optional<std::int64_t> lag(StreamId last_delivered, std::uint64_t entries_read) const;

  // These are for StreamGroup.
  Collection& items() const { return *items_; }
  /// Returns a number above 0 that no group or consumer of this stream has had.
  std::uint64_t new_number();

 private:
  struct Head {
    stream_items::FixedId last_id;
    stream_items::FixedId max_deleted_id;
    u64le entries_added{};
    u64le length{};
    u64le removed{};  // entries, since the stream was last empty
    u64le number_last{};
  };
  static_assert(sizeof(Head) == 64);

  std::uint64_t first_rank() const { return items_->size() - length(); }
  Position search(StreamId id) const;
  void erase(std::uint64_t index, std::uint64_t count);
  void store_head();
  std::string_view templates() const;
  std::uint64_t template_for(std::string_view names);
  std::uint64_t block_entries() const;
  bool has_deletions_from(StreamId id) const;
  std::uint64_t entries_added_until(StreamId id) const;

  Collection* items_;
  Head head_;
  mutable std::optional<std::string> templates_;  // read when they are first needed
};

}  // namespace annulus::statemachine::kv::redis
