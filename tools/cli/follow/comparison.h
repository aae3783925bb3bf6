// Compares a snapshot of the source with a cluster that has followed it at least that far.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <utility>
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

/// Keys by their databases and names.
using KeyNames = std::set<std::pair<std::uint64_t, std::string>>;

/// It prints each difference, and keeps 8 bytes for each key and 32 for each expiring field of the
/// hashes that it is comparing.
class Comparison {
 public:
  /// Returns the source's time in milliseconds.
  using SourceClock = std::function<Result<std::int64_t>()>;

  /// Without `has_exact_times`, it only compares whether a key has an expiry time.
  /// `has_open_results` is that of the Bookmark.
  Comparison(RedisPort& port, SourceClock clock, bool has_exact_times, bool has_open_results)
      : port_(port),
        clock_(std::move(clock)),
        has_exact_times_(has_exact_times),
        has_open_results_(has_open_results) {}

  /// Succeeds also if there are differences.
  Status run(const RdbFile& snapshot);
  std::uint64_t keys() const { return names_.size(); }
  std::uint64_t differences() const { return differences_; }
  /// The keys whose values differ only as the same commands may make them differ. They do not count
  /// as differences, and the cluster is to get the snapshot's values.
  const KeyNames& inexact_keys() const { return inexact_keys_; }

 private:
  struct Wanted {
    rdb::FileKey key;
    std::uint64_t digest;
    std::vector<ValueDigest::ExpiringField> expiring_fields;
    ValueDigest::Outline outline;
    std::uint64_t bytes;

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
  bool is_inexact(const Wanted& wanted, const ValueDigest& present) const;
  static Difference difference_of_fields(const Wanted& wanted, ValueDigest& present);
  Status compare_libraries(std::vector<std::string> wanted);
  Status find_extra_keys();
  void report(const std::string& difference);

  RedisPort& port_;
  SourceClock clock_;
  bool has_exact_times_;
  bool has_open_results_;
  KeyNames inexact_keys_;
  std::vector<Wanted> queued_;        // all of one database
  std::vector<std::uint64_t> names_;  // a hash of each key's database and name
  std::uint64_t differences_ = 0;
};

}  // namespace annulus::tools
