// Receives the content of one value, element by element, whatever its encoding was.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/result.h"
#include "services/redis/streams/stream_id.h"

namespace annulus::statemachine::kv::redis::rdb {

/// This stands for the expiry time of a field that has none.
constexpr std::int64_t kPersistentField = 0;

struct Counters {
  StreamId last_id;
  StreamId max_deleted_id;
  std::uint64_t entries_added = 0;
};

/// A consumer group of a stream.
struct Group {
  static constexpr std::uint64_t kUnknownCount = UINT64_MAX;

  struct Consumer {
    std::string name;
    std::uint64_t seen_time_ms = 0;
  };
  struct Pending {
    StreamId id;
    std::uint64_t delivery_time_ms = 0;
    std::uint64_t delivery_count = 0;
    std::size_t consumer = 0;  // an index into `consumers`
  };

  std::string name;
  StreamId last_delivered;
  std::uint64_t entries_read = kUnknownCount;
  std::vector<Consumer> consumers;
  std::vector<Pending> pending;  // in the order of their ids
};

/// An error from a method stops the reader. Arguments are valid only during the call.
class ValueSink {
 public:
  /// A string, an element of a list, or a member of a set.
  virtual Status on_element(std::string_view element) = 0;
  /// `expiry_ms` is kPersistentField, or a positive time since 1970.
  virtual Status on_field(std::string_view field, std::string_view value,
                          std::int64_t expiry_ms) = 0;
  /// `score` is not NaN.
  virtual Status on_member(std::string_view member, double score) = 0;

  // A stream has its entries, then its counters, and then its groups.
  /// Ids rise, and are above 0-0. `fields` are names and values in turn, at least one of each.
  virtual Status on_entry(StreamId id, std::span<const std::string_view> fields) = 0;
  virtual Status on_counters(const Counters& counters) = 0;
  virtual Status on_group(const Group& group) = 0;

 protected:
  ~ValueSink() = default;
};

/// For reading a value only to check it, or to look at a part of it.
class IgnoringSink : public ValueSink {
 public:
  virtual ~IgnoringSink() = default;

  Status on_element(std::string_view) override { return {}; }
  Status on_field(std::string_view, std::string_view, std::int64_t) override { return {}; }
  Status on_member(std::string_view, double) override { return {}; }
  Status on_entry(StreamId, std::span<const std::string_view>) override { return {}; }
  Status on_counters(const Counters&) override { return {}; }
  Status on_group(const Group&) override { return {}; }
};

}  // namespace annulus::statemachine::kv::redis::rdb
