// Reads an RDB file from its beginning to its end, one key at a time.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "statemachine/services/kv/redis/rdb/duplicate_finder.h"
#include "statemachine/services/kv/redis/rdb/value_reader.h"

namespace annulus::statemachine::kv::redis::rdb {

struct FileKey {
  std::uint64_t database = 0;
  std::string name;
  KvType type{};
  std::optional<std::int64_t> expiry_ms;  // since 1970

  /// "key 'name' in database 0"
  std::string description() const;
};

/// Besides what read_value() needs, it keeps 16 bytes for each key, and the function libraries.
class FileReader {
 public:
  explicit FileReader(Input& input);

  /// Returns null at the end of the file, and after a failure. Otherwise read() must follow.
  const FileKey* next();
  void read(ValueSink& sink);

  /// A failure names the key that it concerns.
  Status status() const;
  // These are known at the end of the file.
  /// Redis can be told to write none.
  bool has_checksum() const { return has_checksum_; }
  std::uint64_t computed_checksum() const { return computed_checksum_; }
  /// The code of each function library.
  const std::vector<std::string>& libraries() const { return libraries_; }

 private:
  bool read_record(std::uint8_t first);
  void read_property();
  void read_library();
  void read_end();

  Input& input_;
  std::int64_t version_ = 0;
  FileKey key_;
  Encoding encoding_{};
  bool is_in_key_ = false;
  bool has_checksum_ = false;
  std::uint64_t computed_checksum_ = 0;
  DuplicateFinder keys_;
  std::vector<std::string> libraries_;
  std::uint64_t library_bytes_ = 0;
};

}  // namespace annulus::statemachine::kv::redis::rdb
