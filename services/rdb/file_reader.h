// Reads an RDB file from its beginning to its end, one key at a time.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <vector>

#include "services/rdb/duplicate_finder.h"
#include "services/rdb/value_reader.h"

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
  /// Receives each of the file's auxiliary fields, such as "redis-ver". An error stops the reader.
  using OnProperty = std::function<Status(std::string_view name, std::string_view value)>;

  explicit FileReader(Input& input, OnProperty on_property = {});
  FileReader(const FileReader&) = delete;
  FileReader& operator=(const FileReader&) = delete;
  ~FileReader() { input_.continue_after_unsupported(nullptr); }

  /// Returns null at the end of the file, and after a failure. Otherwise read() must follow.
  const FileKey* next();
  void read(ValueSink& sink);
  /// After read(): why Annulus cannot hold this key, or nothing. The sink may have received a part
  /// of such a key, and the following keys can still be read.
  const std::string& unsupported() const { return unsupported_; }

  /// A failure names the key that it concerns.
  Status status() const;
  // These are known at the end of the file.
  /// Redis can be told to write none.
  bool has_checksum() const { return has_checksum_; }
  std::uint64_t computed_checksum() const { return computed_checksum_; }
  /// The code of each function library.
  const std::vector<std::string>& libraries() const { return libraries_; }
  /// The quoted names of the modules' types that had data outside of any key's value.
  const std::set<std::string>& skipped_module_data() const { return skipped_module_data_; }

 private:
  void read_header();
  bool read_record(std::uint8_t first);
  void read_property();
  void read_library();
  void read_module_data();
  void read_key_metadata();
  void read_end();

  Input& input_;
  OnProperty on_property_;
  Dialect dialect_ = Dialect::kRedis;
  std::int64_t version_ = 0;
  FileKey key_;
  Encoding encoding_{};
  std::string unsupported_;
  bool is_in_key_ = false;
  bool has_checksum_ = false;
  std::uint64_t computed_checksum_ = 0;
  DuplicateFinder keys_;
  std::vector<std::string> libraries_;
  std::uint64_t library_bytes_ = 0;
  std::set<std::string> skipped_module_data_;
};

}  // namespace annulus::statemachine::kv::redis::rdb
