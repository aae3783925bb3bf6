// The commands of a user's service, a line each, from a file or from the pipe of a generator. They
// are read ahead of a step, so that reading them is not part of the measurement.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "dataplane/result.h"
#include "dataplane/udp/udp_socket.h"

namespace annulus::bench {

class CommandFile {
 public:
  static constexpr std::size_t kCommandBytesMax = 1U << 20U;
  static constexpr std::size_t kAheadBytesMax = std::size_t{2} << 30U;

  /// The path "-" is the standard input. With `is_hex`, a line has two hexadecimal digits a byte.
  static annulus::Result<CommandFile> open(const std::string& path, bool is_hex);

  /// Forgets the commands that were taken, and reads until `count` are ready. A regular file begins
  /// again at its end. It fails once `stop_descriptor` is readable.
  Status read_ahead(std::uint64_t count, int stop_descriptor);
  bool has_next() const { return taken_ + 1 < offsets_.size(); }
  /// Returns the number of the next command, which is valid until read_ahead().
  std::uint64_t take() { return taken_++; }
  std::span<const std::byte> at(std::uint64_t number) const {
    return std::as_bytes(std::span(bodies_))
        .subspan(offsets_[number], offsets_[number + 1] - offsets_[number]);
  }

 private:
  CommandFile(std::string path, dataplane::Descriptor file, bool is_hex)
      : path_(std::move(path)), file_(std::move(file)), is_hex_(is_hex) {}
  Status read_more(int stop_descriptor);
  Status on_end();
  Status add(std::string_view line);
  Error fault(const std::string& text) const;

  std::string path_;
  dataplane::Descriptor file_;
  bool is_hex_;
  std::string partial_line_;
  std::uint64_t line_ = 0;  // the number of the last whole one
  bool has_commands_ = false;
  std::string bodies_;
  std::vector<std::size_t> offsets_ = {0};  // in `bodies_`, of each command and of the end
  std::uint64_t taken_ = 0;
};

}  // namespace annulus::bench
