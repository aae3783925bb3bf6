// Reads the keys of an RDB file as payloads that a cluster accepts, for `annulus import`.
#pragma once

#include <cstdint>
#include <functional>
#include <set>
#include <string>
#include <vector>

#include "services/rdb/file_reader.h"
#include "tools/cli/migrate/piece_cutter.h"
#include "tools/cli/migrate/rdb_file.h"

namespace annulus::tools {

struct FileSummary {
  std::uint64_t keys = 0;
  std::uint64_t expired_keys = 0;
  /// The keys take at least this much of the memory limit.
  std::uint64_t stored_bytes_min = 0;
  bool has_checksum = false;
  std::vector<std::string> libraries;
  /// Names each key that Annulus cannot hold, with the reason. `keys` does not count them.
  std::vector<std::string> unsupported_keys;
  std::set<std::string> skipped_module_data;

  /// Lists the first of the unsupported keys, in whole lines.
  std::string unsupported_text() const;
};

class PieceSource {
 public:
  using Target = std::function<Status(const rdb::FileKey& key, const std::string& payload,
                                      bool is_first, bool is_last)>;
  using OnProperty = rdb::FileReader::OnProperty;

  /// Keys that expire until `now_ms` are only counted. `file` must outlive this object.
  PieceSource(const RdbFile& file, std::int64_t now_ms, std::int64_t field_delay_ms = 0)
      : file_(file), rule_{now_ms, field_delay_ms} {}

  /// Reads the whole file. It must have succeeded before read() is called.
  Result<FileSummary> check(const OnProperty& on_property = {});
  /// Delivers the same keys in the same order each time, without the unsupported ones. An error of
  /// `target` or `on_property` is returned as it is. `activity` labels the progress bar.
  Status read(const std::string& activity, const Target& target,
              const OnProperty& on_property = {});

 private:
  Result<FileSummary> scan(const std::string& activity, const Target& target,
                           const OnProperty& on_property);

  const RdbFile& file_;
  ExpiryRule rule_;
  /// The positions of the unsupported keys among all keys. A reason may show only after some
  /// pieces.
  std::set<std::uint64_t> unsupported_;
};

}  // namespace annulus::tools
