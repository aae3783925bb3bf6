#include "services/redis/streams/stream.h"

#include <algorithm>

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::uint64_t kHeadRank = 0;
constexpr std::uint64_t kTemplatesRank = 1;
constexpr std::string_view kHeadKey{&stream_items::kHead, 1};
constexpr std::string_view kTemplatesKey{&stream_items::kTemplates, 1};

/// Templates are numbered from 1 and never removed. Entries whose names no longer fit keep them.
constexpr std::size_t kTemplatesBytesMax = 512;
/// Redis's default for stream-node-max-bytes.
constexpr std::uint64_t kBlockBytes = 4'096;

}  // namespace

std::uint64_t StreamEntry::field_count() const {
  std::uint64_t count = 0;
  for (std::string_view rest = names; !rest.empty(); ++count) stream_items::take_string(rest);
  return count;
}

Stream::Stream(Collection& items) : items_(&items) {
  if (exists()) head_ = stream_items::read_record<Head>(items.at(kHeadRank).value);
}

void Stream::create() {
  if (exists()) return;
  items_->insert(kHeadRank, {kHeadKey, stream_items::record_bytes(head_)});
  items_->insert(kTemplatesRank, {kTemplatesKey, ""});
}

void Stream::store_head() {
  items_->replace(kHeadRank, {kHeadKey, stream_items::record_bytes(head_)});
}

StreamCounters Stream::counters() const {
  return {head_.last_id.get(), head_.max_deleted_id.get(), head_.entries_added};
}

void Stream::set_counters(const StreamCounters& counters) {
  head_.last_id = stream_items::FixedId::of(counters.last_id);
  head_.max_deleted_id = stream_items::FixedId::of(counters.max_deleted_id);
  head_.entries_added = counters.entries_added;
  store_head();
}

std::uint64_t Stream::new_number() {
  head_.number_last = head_.number_last + 1;
  store_head();
  return head_.number_last;
}

std::string_view Stream::templates() const {
  if (!templates_) templates_.emplace(items_->at(kTemplatesRank).value);
  return *templates_;
}

/// Adds a template if there is none for these names. Returns 0 if there is no room for it.
std::uint64_t Stream::template_for(std::string_view names) {
  std::uint64_t number = 1;
  for (std::string_view rest = templates(); !rest.empty(); ++number) {
    if (stream_items::take_string(rest) == names) return number;
  }
  if (templates().size() + names.size() > kTemplatesBytesMax) return 0;
  std::string extended(templates());
  stream_items::append_string(extended, names);
  items_->replace(kTemplatesRank, {kTemplatesKey, extended});
  templates_ = std::move(extended);
  return number;
}

StreamId Stream::id_at(std::uint64_t index) const {
  std::string_view key = items_->key_at(first_rank() + index);
  return stream_items::take_id(key);
}

StreamEntry Stream::at(std::uint64_t index) const {
  std::string_view lists = templates();
  Item item = items_->at(first_rank() + index);
  std::uint64_t number = stream_items::take_number(item.value);
  std::string_view names = number == 0 ? stream_items::take_string(item.value) : "";
  for (; number > 0 && !lists.empty(); --number) names = stream_items::take_string(lists);
  return {stream_items::take_id(item.key), names, item.value};
}

/// The result has an index in place of a rank.
Position Stream::search(StreamId id) const {
  const Position position = items_->search(stream_items::with_id({}, id));
  return {position.rank - first_rank(), position.found};
}

std::optional<std::uint64_t> Stream::find(StreamId id) const {
  const Position position = search(id);
  if (!position.found) return std::nullopt;
  return position.rank;
}

StreamSpan Stream::between(StreamId first, StreamId last) const {
  if (first > last) return {};
  const std::uint64_t begin = search(first).rank;
  return {begin, after(last).first - begin};
}

StreamSpan Stream::after(StreamId id) const {
  if (id >= head_.last_id.get()) return {length(), 0};
  const Position position = search(id);
  const std::uint64_t first = position.rank + (position.found ? 1 : 0);
  return {first, length() - first};
}

void Stream::append(StreamId id, std::span<const std::string_view> fields) {
  CHECK(id > head_.last_id.get() && !fields.empty() && fields.size() % 2 == 0);
  std::string names;
  for (std::size_t i = 0; i < fields.size(); i += 2) stream_items::append_string(names, fields[i]);
  const std::uint64_t number = template_for(names);
  std::string value;
  stream_items::append_number(value, number);
  if (number == 0) stream_items::append_string(value, names);
  for (std::size_t i = 1; i + 1 < fields.size(); i += 2) {
    stream_items::append_string(value, fields[i]);
  }
  value += fields.back();
  items_->insert(items_->size(), {stream_items::with_id({}, id), value});
  head_.last_id = stream_items::FixedId::of(id);
  head_.entries_added = head_.entries_added + 1;
  head_.length = length() + 1;
  store_head();
}

void Stream::erase(std::uint64_t index, std::uint64_t count) {
  items_->erase(first_rank() + index, count);
  head_.length = length() - count;
  head_.removed = length() == 0 ? 0 : head_.removed + count;
  store_head();
}

bool Stream::remove(StreamId id) {
  const Position position = search(id);
  if (!position.found) return false;
  head_.max_deleted_id = stream_items::FixedId::of(std::max(id, head_.max_deleted_id.get()));
  erase(position.rank, 1);
  return true;
}

void Stream::remove_oldest(std::uint64_t count) {
  if (count != 0) erase(0, count);
}

/// Large entries make blocks shorter, so that approximate trimming never keeps many bytes too much.
std::uint64_t Stream::block_entries() const {
  const std::uint64_t average_bytes = items_->weight() / items_->size();
  return std::clamp<std::uint64_t>(kBlockBytes / average_bytes, 1, kBlockEntriesMax);
}

std::uint64_t Stream::round_down_to_blocks(std::uint64_t count) const {
  if (count == length()) return count;
  return count - std::min(count, (head_.removed + count) % block_entries());
}

std::uint64_t Stream::block_count() const {
  if (length() == 0) return 0;
  const std::uint64_t entries = block_entries();
  return (head_.removed % entries + length() + entries - 1) / entries;
}

/// Whether an entry with this id or a higher one was deleted from between the remaining ones.
bool Stream::has_deletions_from(StreamId id) const {
  const StreamId deleted = head_.max_deleted_id.get();
  return length() != 0 && deleted != kLowestStreamId && deleted >= id && deleted >= first_id();
}

/// Like Redis, this knows the answer only at the two ends of the stream.
std::uint64_t Stream::entries_added_until(StreamId id) const {
  const StreamCounters now = counters();
  if (now.entries_added == 0) return 0;
  if (id > now.last_id) return kUnknownCount;
  if (id == now.last_id || length() == 0) return now.entries_added;
  const StreamId first = first_id();
  if (id > first || has_deletions_from(first)) return kUnknownCount;
  return now.entries_added - length() + (id == first ? 1 : 0);
}

std::uint64_t Stream::entries_read_with(std::uint64_t index, StreamId id,
                                        std::uint64_t entries_read) const {
  if (entries_read == kUnknownCount || has_deletions_from(id)) return entries_added_until(id);
  if (!items_->rules().has_exact_stream_lag()) return entries_read + 1;
  // Entries that were removed before the group got them count as read.
  return head_.entries_added - (length() - 1 - index);
}

std::optional<std::int64_t> Stream::lag(StreamId last_delivered, std::uint64_t entries_read) const {
  if (head_.entries_added == 0) return 0;
  if (entries_read == kUnknownCount || has_deletions_from(last_delivered)) {
    entries_read = entries_added_until(last_delivered);
  }
  if (entries_read == kUnknownCount) return std::nullopt;
  // The group's count may be outdated by a trim, or may have been imported with such an error.
  return static_cast<std::int64_t>(!items_->rules().has_exact_stream_lag()
                                       ? head_.entries_added - entries_read
                                       : after(last_delivered).size);
}

}  // namespace annulus::statemachine::kv::redis
