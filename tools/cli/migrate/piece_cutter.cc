#include "tools/cli/migrate/piece_cutter.h"

#include <algorithm>

#include "proxy/protocol/resp/resp_parser.h"
#include "services/kv/collections/item_run.h"
#include "services/kv/kv_codec.h"

namespace annulus::tools {
namespace {

using statemachine::kv::item_weight;

/// A longer piece would keep other clients of the cluster waiting.
constexpr std::size_t kCutPieceBytes = 256U << 10U;
constexpr std::size_t kPendingPerPiece = 4'096;

}  // namespace

Status PieceCutter::on_element(std::string_view element) {
  if (element.size() > statemachine::kv::kValueBytesMax) {
    note_too_large("a value", element.size(), statemachine::kv::kValueBytesMax);
  }
  const bool is_string = type_ == statemachine::kv::KvType::kString;
  Status room =
      make_room(element.size(), is_string ? element.size() : item_weight(0, element.size()));
  if (room) writer_.add_element(element);
  return room;
}

Status PieceCutter::on_field(std::string_view field, std::string_view value,
                             std::int64_t expiry_ms) {
  if (expiry_ms != rdb::kPersistentField) {
    if (expiry_ms <= rule_.now_ms) {
      has_expired_fields_ = true;
      return {};
    }
    const std::int64_t delay = rule_.field_delay_ms;
    if (expiry_ms > (delay == 0 ? statemachine::kv::kTimeMax : delay - 1)) {
      unsupported_ = "its field " + rdb::quoted_name(field) +
                     " does not expire within 300,000 years; HPERSIST it";
      return {};
    }
    expiry_ms += delay;
  }
  Status room = make_room(field.size() + value.size(), item_weight(field.size(), value.size()));
  if (room) writer_.add_field(field, value, expiry_ms);
  return room;
}

Status PieceCutter::on_member(std::string_view member, double score) {
  Status room = make_room(member.size(), item_weight(member.size(), 0));
  if (room) writer_.add_member(member, score);
  return room;
}

Status PieceCutter::on_entry(StreamId id, std::span<const std::string_view> fields) {
  std::uint64_t name_bytes = 0;
  std::uint64_t value_bytes = 0;
  for (std::size_t i = 0; i < fields.size(); i += 2) {
    name_bytes += fields[i].size();
    value_bytes += fields[i + 1].size();
  }
  Status room =
      make_room(name_bytes + value_bytes + 2 * fields.size(), item_weight(0, value_bytes));
  if (room) writer_.add_entry(id, fields);
  return room;
}

Status PieceCutter::on_counters(const rdb::Counters& counters) {
  counters_ = counters;
  has_content_ = true;
  return {};
}

/// Every piece of a group has all of its consumers, and some of its pending entries.
Status PieceCutter::on_group(const rdb::Group& group) {
  constexpr std::uint64_t kRecordBytes = 48;
  rdb::Group part{group.name, group.last_delivered, group.entries_read, group.consumers};
  std::uint64_t fixed_bytes = group.name.size();
  for (const auto& consumer : group.consumers)
    fixed_bytes += consumer.name.size() + kRecordBytes / 4;
  std::span<const rdb::Group::Pending> rest = group.pending;
  do {
    const auto taken = rest.first(std::min(rest.size(), kPendingPerPiece));
    rest = rest.subspan(taken.size());
    if (Status room = make_room(fixed_bytes + taken.size() * kRecordBytes, 0); !room) return room;
    part.pending.assign(taken.begin(), taken.end());
    writer_.add_group(part);
    // A payload must not have a group twice.
    if (Status sent = rest.empty() ? Status() : cut(false); !sent) return sent;
  } while (!rest.empty());
  return {};
}

Status PieceCutter::finish() { return has_content_ ? cut(true) : Status(); }

Status PieceCutter::make_room(std::uint64_t bytes, std::uint64_t stored_bytes_min) {
  if (bytes > proxy::kArgumentBytesMax) {
    note_too_large("an element", bytes, proxy::kArgumentBytesMax);
  }
  stored_bytes_min_ += stored_bytes_min;
  Status room = has_content_ && writer_.bytes() + bytes > kCutPieceBytes ? cut(false) : Status();
  has_content_ = true;
  return room;
}

Status PieceCutter::cut(bool is_last) {
  writer_.set_counters(counters_);
  const bool had_field_times = has_field_times();
  const std::string payload = std::exchange(writer_, rdb::ValueWriter(type_)).finish_payload();
  // The key may expire between two pieces, and only a piece in this encoding creates it again.
  if (had_field_times) writer_.use_field_times();
  has_content_ = false;
  if (payload.size() > proxy::kArgumentBytesMax) {
    note_too_large("an element in its encoding", payload.size(), proxy::kArgumentBytesMax);
  }
  if (!unsupported_.empty()) return {};
  return deliver_(payload, std::exchange(is_first_, false), is_last);
}

void PieceCutter::note_too_large(std::string_view what, std::uint64_t bytes,
                                 std::uint64_t bytes_max) {
  if (!unsupported_.empty()) return;
  unsupported_ = std::string(what) + " has " + std::to_string(bytes) + " bytes, and the limit is " +
                 std::to_string(bytes_max);
}

}  // namespace annulus::tools
