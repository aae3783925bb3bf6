#include "services/rdb/value_writer.h"

#include <algorithm>
#include <array>
#include <bit>

#include "services/rdb/crc64.h"
#include "services/rdb/input.h"

namespace annulus::statemachine::kv::redis::rdb {
namespace {

/// Redis keeps the nodes as they are written, so they have its default sizes.
constexpr std::uint64_t kNodeEntriesMax = 100;
constexpr std::size_t kNodeBytesMax = 4'096;
constexpr std::size_t kRawIdBytes = 16;

void append_raw_id(std::string& to, StreamId id) {
  append_big_endian(to, id.ms, 8);
  append_big_endian(to, id.sequence, 8);
}

void append_id(std::string& to, StreamId id) {
  append_length(to, id.ms);
  append_length(to, id.sequence);
}

}  // namespace

Encoding ValueWriter::encoding() const {
  if (has_field_times_) {
    return dialect_ == Dialect::kRedis ? Encoding::kExpiringHash : Encoding::kFirstExpiringHash;
  }
  constexpr std::array kByType = {Encoding::kString,    Encoding::kList, Encoding::kSet,
                                  Encoding::kSortedSet, Encoding::kHash, Encoding::kStream2};
  static_assert(kByType.size() == static_cast<std::size_t>(kLastType) + 1);
  return kByType[static_cast<std::size_t>(type_)];
}

/// Redis counts the times of fields from this one. With 1, they are written as they are.
std::string ValueWriter::preamble() const {
  std::string earliest;
  if (encoding() == Encoding::kExpiringHash) append_little_endian(earliest, 1, 8);
  return earliest;
}

void ValueWriter::use_field_times() {
  if (std::exchange(has_field_times_, true)) return;
  const std::string plain = take_body();
  Input input(plain);
  std::string field;
  std::string value;
  for (std::uint64_t left = std::exchange(count_, 0); left > 0; --left) {
    input.string(field);
    input.string(value);
    append_field(field, value, kPersistentField);
  }
  CHECK(input.ok());
}

void ValueWriter::add_element(std::string_view element) {
  append_string(body_, element);
  ++count_;
}

void ValueWriter::add_field(std::string_view field, std::string_view value,
                            std::int64_t expiry_ms) {
  if (expiry_ms != kPersistentField) use_field_times();
  append_field(field, value, expiry_ms);
}

void ValueWriter::append_field(std::string_view field, std::string_view value,
                               std::int64_t expiry_ms) {
  const auto time = static_cast<std::uint64_t>(expiry_ms);
  if (has_field_times_ && dialect_ == Dialect::kRedis) append_length(body_, time);
  add_element(field);
  append_string(body_, value);
  if (has_field_times_ && dialect_ == Dialect::kValkey) {
    append_little_endian(body_, expiry_ms == kPersistentField ? UINT64_MAX : time, 8);
  }
}

void ValueWriter::add_member(std::string_view member, double score) {
  add_element(member);
  append_little_endian(body_, std::bit_cast<std::uint64_t>(score), 8);
}

void ValueWriter::add_entry(StreamId id, std::span<const std::string_view> fields) {
  if (node_length_++ == 0) {
    node_id_ = id;
    for (std::size_t i = 0; i < fields.size(); i += 2) node_names_.emplace_back(fields[i]);
  }
  if (length_++ == 0) oldest_ = id;
  newest_ = id;
  const std::size_t count = fields.size() / 2;
  bool has_node_names = count == node_names_.size();
  for (std::size_t i = 0; i < count && has_node_names; ++i) {
    has_node_names = fields[2 * i] == node_names_[i];
  }
  node_.add_integer(has_node_names ? kEntryHasNodeFields : 0);
  node_.add_integer(id.ms - node_id_.ms);
  node_.add_integer(id.sequence - node_id_.sequence);
  if (!has_node_names) node_.add_integer(count);
  for (std::size_t i = 0; i < fields.size(); i += 2) {
    if (!has_node_names) node_.add(fields[i]);
    node_.add(fields[i + 1]);
  }
  node_.add_integer(has_node_names ? count + 3 : 2 * count + 4);  // the elements above
  std::size_t name_bytes = 0;
  for (const std::string& name : node_names_) name_bytes += name.size() + 1;
  if (node_length_ == kNodeEntriesMax || name_bytes + node_.bytes() >= kNodeBytesMax) finish_node();
}

void ValueWriter::finish_node() {
  if (node_length_ == 0) return;
  ListpackWriter node;
  node.add_integer(std::exchange(node_length_, 0));
  node.add_integer(0);  // deleted entries
  node.add_integer(node_names_.size());
  for (const std::string& name : std::exchange(node_names_, {})) node.add(name);
  node.add_integer(0);
  node.add_all(std::exchange(node_, {}));
  append_length(body_, kRawIdBytes);
  append_raw_id(body_, node_id_);
  add_element(node.finish());
}

void ValueWriter::add_group(const Group& group) {
  ++group_count_;
  append_string(groups_, group.name);
  append_id(groups_, group.last_delivered);
  append_length(groups_, group.entries_read);
  append_length(groups_, group.pending.size());
  std::vector<std::string> owned_ids(group.consumers.size());
  for (const Group::Pending& pending : group.pending) {
    append_raw_id(groups_, pending.id);
    append_little_endian(groups_, pending.delivery_time_ms, 8);
    append_length(groups_, pending.delivery_count);
    append_raw_id(owned_ids[pending.consumer], pending.id);
  }
  append_length(groups_, group.consumers.size());
  for (std::size_t i = 0; i < group.consumers.size(); ++i) {
    append_string(groups_, group.consumers[i].name);
    append_little_endian(groups_, group.consumers[i].seen_time_ms, 8);
    append_length(groups_, owned_ids[i].size() / kRawIdBytes);
    groups_ += owned_ids[i];
  }
}

void ValueWriter::finish() {
  if (type_ != KvType::kStream) return;
  finish_node();
  append_length(body_, length_);
  append_id(body_, std::max(counters_.last_id, newest_));
  append_id(body_, oldest_);
  append_id(body_, counters_.max_deleted_id);
  append_length(body_, std::clamp<std::uint64_t>(counters_.entries_added, length_, INT64_MAX));
  append_length(body_, group_count_);
  body_ += std::exchange(groups_, {});
}

std::string ValueWriter::finish_payload() {
  finish();
  constexpr std::size_t kHeadBytesMax = 18;  // the encoding, the preamble and the count
  std::string payload;
  payload.reserve(kHeadBytesMax + body_.size() + kPayloadFooterBytes);
  payload += static_cast<char>(encoding());
  payload += preamble();
  if (type_ != KvType::kString) append_length(payload, count_);
  payload += take_body();
  append_little_endian(payload, has_field_times_ ? field_expiry_version(dialect_) : kWrittenVersion,
                       2);
  append_little_endian(payload, crc64(payload), kChecksumBytes);
  return payload;
}

}  // namespace annulus::statemachine::kv::redis::rdb
