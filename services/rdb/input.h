// Reads the numbers and strings of Redis's serialization from bytes that may be anything.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/result.h"

namespace annulus::statemachine::kv::redis::rdb {

/// The first failure is kept, and every read after it returns zero or nothing. A loop whose count
/// comes from the input must therefore also test ok().
class Input {
 public:
  /// Fills all of `to` with the next bytes.
  using Source = std::function<Status(std::span<char> to)>;
  enum class IfTooLong : std::uint8_t { kRefuse, kSkip };

  explicit Input(std::string_view bytes) : window_(bytes), size_(bytes.size()) {}
  Input(Source source, std::uint64_t size) : source_(std::move(source)), size_(size) {}
  Input(const Input&) = delete;
  Input& operator=(const Input&) = delete;

  bool ok() const { return status_.ok(); }
  const Status& status() const { return status_; }
  /// Whether the failure is that the bytes do not follow the format.
  bool is_malformed() const { return is_malformed_; }
  void malformed(std::string_view problem);
  /// Stops at something that is well-formed but cannot be used.
  void refuse(std::string reason);
  /// Whether the failure came from refuse().
  bool is_refused() const { return is_refused_; }
  /// Reports something that cannot be used, but that the caller is able to read past. This is the
  /// same as refuse(), unless `first_reason` was given to continue_after_unsupported().
  void unsupported(std::string reason);
  /// From now on, unsupported() only fills `first_reason` if that is empty.
  void continue_after_unsupported(std::string* first_reason) { unsupported_ = first_reason; }
  bool continues_after_unsupported() const { return unsupported_ != nullptr; }
  void stop_unless(const Status& status) {
    if (!status && ok()) status_ = status;
  }
  /// Refuses compressed strings once they stand for more than this in all.
  void limit_expansion(std::uint64_t bytes) { expansion_bytes_max_ = bytes; }

  std::uint64_t offset() const { return window_offset_ + used_; }
  std::uint64_t remaining() const { return size_ - offset(); }
  /// The checksum of all that was read.
  std::uint64_t checksum() const;

  /// The result is valid until the next read.
  std::string_view bytes(std::uint64_t count) {
    if ((!ok() || count > window_.size() - used_) && !extend_window(count)) return {};
    return {window_.data() + std::exchange(used_, used_ + count), count};
  }
  std::uint8_t byte() {
    const std::string_view one = bytes(1);
    return one.empty() ? 0 : static_cast<std::uint8_t>(one[0]);
  }
  std::uint64_t little_endian(std::size_t count);
  std::int64_t signed_little_endian(std::size_t count);
  std::uint64_t big_endian(std::size_t count);
  std::uint64_t length() { return length_from(byte()); }
  /// Reads a string that is plain, compressed or an integer. It has at most kStringBytesMax bytes.
  /// A longer one that is skipped is reported as unsupported, and leaves `to` empty.
  void string(std::string& to, IfTooLong if_too_long = IfTooLong::kRefuse);
  /// Does what string() does with `room`, but copies no plain string of an input without a Source.
  std::string_view view_string(std::string& room, IfTooLong if_too_long = IfTooLong::kRefuse);

 private:
  std::uint64_t length_from(std::uint8_t first);
  std::string_view view_string_from(std::uint8_t first, std::string& room, IfTooLong if_too_long);
  bool may_allocate(std::uint64_t count, std::uint64_t stored_bytes, IfTooLong if_too_long);
  void decompress(std::string& to, IfTooLong if_too_long);
  bool extend_window(std::uint64_t count);
  void refill(std::uint64_t count);

  Source source_;
  std::string buffer_;
  std::string_view window_;  // all bytes, or those in `buffer_`
  std::size_t used_ = 0;
  std::uint64_t window_offset_ = 0;
  std::uint64_t checksum_before_window_ = 0;
  std::uint64_t size_;
  std::uint64_t expansion_bytes_ = 0;
  std::uint64_t expansion_bytes_max_ = UINT64_MAX;
  Status status_;
  bool is_malformed_ = false;
  bool is_refused_ = false;
  std::string* unsupported_ = nullptr;
};

/// A name for a message: in quotes, with unprintable bytes escaped, and cut off if it is long.
std::string quoted_name(std::string_view name);

}  // namespace annulus::statemachine::kv::redis::rdb
