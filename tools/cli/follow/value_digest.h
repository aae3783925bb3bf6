// A hash of a value that does not depend on its encoding, nor on how it was cut into pieces.
#pragma once

#include <cstdint>
#include <set>
#include <utility>
#include <vector>

#include "services/kv/collections/collection_head.h"
#include "services/rdb/value_sink.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

/// It leaves out what Redis does not send to its replicas: a HyperLogLog's form and cached
/// estimate, and of a consumer group the times, the counts, and the consumers without entries.
class ValueDigest final : public rdb::ValueSink {
 public:
  using StreamId = statemachine::kv::redis::StreamId;

  /// What stays of a sorted set if the last bits of its fractional scores change.
  struct Outline {
    bool is_near(const Outline& other) const;

    std::uint64_t hash = 0;  // of the members, and of the scores that are integers
    // The sums of the other scores and of their magnitudes, each with a weight from its member.
    long double fractions = 0;
    long double magnitudes = 0;
  };

  explicit ValueDigest(statemachine::kv::KvType type) : type_(type) {}

  /// The expiry time of a field, and a hash of its name and value.
  using ExpiringField = std::pair<std::int64_t, std::uint64_t>;

  /// It leaves out the expiring fields, which the source goes on deleting.
  std::uint64_t result() const;
  /// Returns them in ascending order.
  std::vector<ExpiringField> take_expiring_fields();
  const Outline& outline() const { return outline_; }
  /// About how large a list or a sorted set is.
  std::uint64_t bytes() const { return bytes_; }

  Status on_element(std::string_view element) override;
  Status on_field(std::string_view field, std::string_view value, std::int64_t expiry_ms) override;
  Status on_member(std::string_view member, double score) override;
  Status on_entry(StreamId id, std::span<const std::string_view> fields) override;
  Status on_counters(const rdb::Counters& counters) override;
  Status on_group(const rdb::Group& group) override;

 private:
  statemachine::kv::KvType type_;
  std::uint64_t sum_ = 0;
  std::uint64_t list_length_ = 0;
  std::uint64_t bytes_ = 0;
  Outline outline_;
  StreamId last_id_;
  std::set<std::uint64_t> groups_;  // Several pieces may have the same group.
  std::vector<ExpiringField> expiring_fields_;
};

std::uint64_t hash_text(std::string_view text, std::uint64_t seed);

}  // namespace annulus::tools
