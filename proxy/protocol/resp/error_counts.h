// Counts the error replies of one thread by their code, for INFO errorstats. RespWriter feeds it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

namespace annulus::proxy {

class ErrorCounts {
 public:
  /// Scripts can make up codes without end. Errors with further codes count only in total().
  static constexpr std::size_t kCodesMax = 128;

  struct Entry {
    std::string code;
    std::uint64_t count = 0;
  };

  /// `text` is the error without its leading '-'. If its first word is no code, it counts as ERR.
  void add(std::string_view text) {
    ++total_;
    const std::size_t end = text.substr(0, kCodeBytesMax).find(' ');
    std::string code(end == 0 || end == std::string_view::npos ? "ERR" : text.substr(0, end));
    // These characters would break the syntax of INFO.
    std::ranges::replace_if(
        code, [](char c) { return c <= ' ' || c == '#' || c == ':'; }, '_');
    const auto at = std::ranges::lower_bound(entries_, code, {}, &Entry::code);
    if (at != entries_.end() && at->code == code) {
      ++at->count;
    } else if (entries_.size() < kCodesMax) {
      entries_.insert(at, {code, 1});
    }
  }

  std::uint64_t total() const { return total_; }
  /// Sorted by code.
  std::span<const Entry> entries() const { return entries_; }

 private:
  static constexpr std::size_t kCodeBytesMax = 32;

  std::uint64_t total_ = 0;
  std::vector<Entry> entries_;
};

}  // namespace annulus::proxy
