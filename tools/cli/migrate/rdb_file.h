// An open RDB file, which can be read from its beginning any number of times.
#pragma once

#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/result.h"
#include "services/rdb/input.h"

namespace annulus::tools {

namespace rdb = statemachine::kv::redis::rdb;

class RdbFile {
 public:
  static Result<RdbFile> open(const std::string& path);
  /// Creates an empty file beside `path`, which is removed again unless publish() succeeds.
  static Result<RdbFile> create_draft(const std::string& path);
  /// Creates an empty file without a name, which takes space only until it is closed.
  static Result<RdbFile> create_unnamed(const std::string& directory);
  RdbFile(RdbFile&& other) noexcept;
  RdbFile& operator=(RdbFile&&) = delete;
  ~RdbFile();

  std::uint64_t size() const { return size_; }
  /// It must not outlive the file.
  rdb::Input input() const;
  /// Fills all of `to`.
  Status read_at(std::uint64_t offset, std::span<char> to) const;

  /// Returns false if another process has the lock. A draft has it from its creation on.
  bool try_lock() const;

  // These are for a file that this process has created.
  Status append(std::string_view bytes) { return write_at(size_, bytes); }
  Status write_at(std::uint64_t offset, std::string_view bytes);
  Status truncate(std::uint64_t size);
  /// Makes a draft durable, and gives it its name in one step.
  Status publish();

 private:
  RdbFile(std::string path, int descriptor) : path_(std::move(path)), descriptor_(descriptor) {}

  Error failure(std::string_view action) const;

  std::string path_;
  std::string final_path_;  // empty unless it is a draft
  int descriptor_;
  std::uint64_t size_ = 0;
};

}  // namespace annulus::tools
