// What `annulus import` is about to overwrite or delete, saved so that a failed import can be
// undone, even by another process. It is an RDB file with those keys and libraries. Its auxiliary
// fields name the keys and libraries that the import writes, in the import's order.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "node/server/process/signals.h"
#include "tools/cli/migrate/piece_source.h"
#include "tools/cli/migrate/rdb_file.h"
#include "tools/cli/migrate/redis_port.h"

namespace annulus::tools {

/// How much of the cluster an import may have changed. Commands without a reply count as executed.
struct ImportProgress {
  std::uint64_t libraries = 0;
  bool has_deleted_all_keys = false;
  std::uint64_t keys = 0;

  /// For an import of which nothing is known.
  static ImportProgress everything() { return {UINT64_MAX, true, UINT64_MAX}; }
};

/// The file is locked while this object exists, and stays until remove() is called.
class UndoFile {
 public:
  enum class SavedKeys : std::uint8_t { kNone, kOverwritten, kAll };

  /// Fails if a file of this name exists, because that may be the only copy of some keys.
  static Status expect_absent(const std::string& path);
  /// The file is durable when this returns. `libraries` are those of `source`.
  static Result<UndoFile> create(const std::string& path, RedisPort& port, SavedKeys saved,
                                 PieceSource& source, const std::vector<std::string>& libraries,
                                 const StopSignals& signals);
  static Result<UndoFile> open(const std::string& path);

  std::uint64_t saved_keys() const { return saved_keys_; }
  /// Removes what the import has written, and puts back what was there. It may be repeated after a
  /// failure.
  Status apply(RedisPort& port, const ImportProgress& progress) const;
  Status remove() const;

 private:
  UndoFile(std::string path, RdbFile file) : path_(std::move(path)), file_(std::move(file)) {}

  static Result<UndoFile> load(const std::string& path, RdbFile file);
  Status remove_imported_keys(RedisPort& port, const ImportProgress& progress) const;
  Status restore_library(RedisPort& port, const std::string& name) const;
  Status restore_keys(RedisPort& port, const ImportProgress& progress) const;

  std::string path_;
  RdbFile file_;
  std::uint64_t saved_keys_ = 0;
  std::vector<std::string> imported_libraries_;
  std::map<std::string, std::string> saved_code_by_library_;
};

}  // namespace annulus::tools
