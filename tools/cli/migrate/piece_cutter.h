// Cuts one value into payloads that each fit into a command, for `annulus import`.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "services/rdb/value_writer.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

/// What an import does with expiry times.
struct ExpiryRule {
  /// Whatever expires until then is left out.
  std::int64_t now_ms = INT64_MIN;
  /// It is added to the times of fields. Unless it is 0, they must be below it.
  std::int64_t field_delay_ms = 0;
};

/// The first piece is for RESTORE, and the others are for RESTORE.PIECE. An empty collection gives
/// none. It delivers nothing more after an element that is beyond the limits of Annulus.
class PieceCutter final : public rdb::ValueSink {
 public:
  using Deliver = std::function<Status(const std::string& payload, bool is_first, bool is_last)>;
  using StreamId = statemachine::kv::redis::StreamId;

  PieceCutter(statemachine::kv::KvType type, const ExpiryRule& rule, Deliver deliver)
      : type_(type), rule_(rule), deliver_(std::move(deliver)), writer_(type) {}

  Status on_element(std::string_view element) override;
  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override;
  Status on_member(std::string_view member, double score) override;
  Status on_entry(StreamId id, std::span<const std::string_view> fields) override;
  Status on_counters(const rdb::Counters& counters) override;
  Status on_group(const rdb::Group& group) override;
  Status finish();

  /// Describes the first such element, or is empty.
  const std::string& unsupported() const { return unsupported_; }
  /// The value takes at least this much of the memory limit.
  std::uint64_t stored_bytes_min() const { return stored_bytes_min_; }
  bool has_expired_fields() const { return has_expired_fields_; }
  bool has_field_times() const { return writer_.has_field_times(); }

 private:
  Status make_room(std::uint64_t bytes, std::uint64_t stored_bytes_min);
  Status cut(bool is_last);
  void note_too_large(std::string_view what, std::uint64_t bytes, std::uint64_t bytes_max);

  statemachine::kv::KvType type_;
  ExpiryRule rule_;
  Deliver deliver_;
  rdb::ValueWriter writer_;
  rdb::Counters counters_;
  bool has_content_ = false;
  bool is_first_ = true;
  bool has_expired_fields_ = false;
  std::uint64_t stored_bytes_min_ = 0;
  std::string unsupported_;
};

}  // namespace annulus::tools
