// Joins the payloads of DUMP.PIECE into one value, for `annulus export`.
#pragma once

#include <map>
#include <optional>
#include <string>

#include "services/rdb/value_writer.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

/// It passes everything on to a writer at once, except that it collects each consumer group.
class PieceJoiner final : public rdb::ValueSink {
 public:
  using StreamId = statemachine::kv::redis::StreamId;

  explicit PieceJoiner(rdb::ValueWriter& writer) : writer_(writer) {}

  Status on_element(std::string_view element) override;
  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override;
  Status on_member(std::string_view member, double score) override;
  Status on_entry(StreamId id, std::span<const std::string_view> fields) override;
  Status on_counters(const rdb::Counters& counters) override;
  Status on_group(const rdb::Group& part) override;
  /// Also finishes the writer.
  void finish();

 private:
  void finish_group();

  rdb::ValueWriter& writer_;
  std::optional<rdb::Group> group_;
  std::map<std::string, std::size_t> consumer_by_name_;
};

}  // namespace annulus::tools
