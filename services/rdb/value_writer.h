// Writes one value in an encoding that Redis 7.0 and later read. Only a hash with expiring fields
// needs Redis 7.4, or in the other dialect Valkey 9.
#pragma once

#include <cstdint>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/collections/collection_head.h"
#include "services/rdb/encoder.h"
#include "services/rdb/value_sink.h"

namespace annulus::statemachine::kv::redis::rdb {

/// The methods that add content never fail. A value is its preamble, its count unless it is a
/// string, and its body. A caller that cannot hold all of it takes the body in parts, and learns
/// the count last.
class ValueWriter {
 public:
  explicit ValueWriter(KvType type, Dialect dialect = Dialect::kRedis)
      : type_(type), dialect_(dialect) {}

  /// Changes to the encoding with expiry times, as the first expiring field does. No part of the
  /// body must have been taken in the other encoding.
  void use_field_times();
  bool has_field_times() const { return has_field_times_; }
  Dialect dialect() const { return dialect_; }

  // These have the preconditions of ValueSink's methods.
  void add_element(std::string_view element);
  void add_field(std::string_view field, std::string_view value, std::int64_t expiry_ms);
  void add_member(std::string_view member, double score);
  void add_entry(StreamId id, std::span<const std::string_view> fields);
  /// Counters that are too low for the entries are raised.
  void set_counters(const Counters& counters) { counters_ = counters; }
  void add_group(const Group& group);

  /// About how many bytes it holds.
  std::size_t bytes() const { return body_.size() + node_.bytes() + groups_.size(); }
  Encoding encoding() const;
  std::string preamble() const;
  std::uint64_t count() const { return count_; }
  std::string take_body() { return std::exchange(body_, {}); }
  /// Completes the body and the count.
  void finish();
  /// In place of finish() and take_body(): returns what DUMP would.
  std::string finish_payload();

 private:
  void append_field(std::string_view field, std::string_view value, std::int64_t expiry_ms);
  void finish_node();

  KvType type_;
  Dialect dialect_;
  bool has_field_times_ = false;
  std::string body_;
  std::uint64_t count_ = 0;

  // These are for a stream.
  ListpackWriter node_;  // the entries of the last node
  StreamId node_id_;
  std::vector<std::string> node_names_;
  std::uint64_t node_length_ = 0;
  std::uint64_t length_ = 0;
  StreamId oldest_;
  StreamId newest_;
  Counters counters_;
  std::string groups_;
  std::uint64_t group_count_ = 0;
};

}  // namespace annulus::statemachine::kv::redis::rdb
