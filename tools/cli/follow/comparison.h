// Compares a snapshot of the source with a cluster that has followed it at least that far.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "services/rdb/file_reader.h"
#include "tools/cli/follow/value_digest.h"
#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

/// Calls `visit` with some names at a time, while their database is selected. The bookmark is left
/// out.
Status scan_cluster(
    RedisPort& port,
    const std::function<Status(std::uint64_t database, std::span<const std::string> names)>& visit);

/// It prints each difference, and keeps 8 bytes for each key and 32 for each expiring field of the
/// hashes that it is comparing.
class Comparison {
 public:
  /// Returns the source's time in milliseconds.
  using SourceClock = std::function<Result<std::int64_t>()>;

  /// Without `has_exact_times`, it only compares whether a key has an expiry time.
  Comparison(RedisPort& port, SourceClock clock, bool has_exact_times)
      : port_(port), clock_(std::move(clock)), has_exact_times_(has_exact_times) {}

  /// Succeeds also if there are differences.
  Status run(const RdbFile& snapshot);
  std::uint64_t keys() const { return names_.size(); }
  std::uint64_t differences() const { return differences_; }

 private:
  struct Wanted {
    rdb::FileKey key;
    std::uint64_t digest;
    std::vector<ValueDigest::ExpiringField> expiring_fields;

    /// When the key or its last field expires, or INT64_MAX.
    std::int64_t end_ms() const;
  };
  struct Difference {
    std::string_view text;  // empty if there is none
    /// From this time on, expiry on the source explains it.
    std::int64_t explained_at_ms = INT64_MAX;
  };

  Status compare_queued();
  Result<Difference> difference(const Wanted& wanted, FlatReply piece);
  static Difference difference_of_fields(const Wanted& wanted, ValueDigest& present);
  Status compare_libraries(std::vector<std::string> wanted);
  Status find_extra_keys();
  void report(const std::string& difference);

  RedisPort& port_;
  SourceClock clock_;
  bool has_exact_times_;
  std::vector<Wanted> queued_;        // all of one database
  std::vector<std::uint64_t> names_;  // a hash of each key's database and name
  std::uint64_t differences_ = 0;
};

}  // namespace annulus::tools
