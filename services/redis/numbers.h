// Reads and writes numbers as Redis 7.0 does, whatever the process's locale is.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

namespace annulus::statemachine::kv::redis {

/// A decimal integer without spaces, a plus sign or leading zeros.
bool parse_integer(std::string_view text, std::int64_t& value);
/// What strtod() accepts, except for leading spaces, NaN, and values that overflow or underflow.
bool parse_double(std::string_view text, double& value);
bool parse_long_double(std::string_view text, long double& value);

/// With at most 17 decimals, and without an exponent or trailing zeros. `value` is finite.
std::string format_long_double(long double value);

class NumberText {
 public:
  explicit NumberText(std::int64_t value);
  explicit NumberText(std::uint64_t value);
  /// With up to 17 significant digits, or as "inf" or "-inf".
  explicit NumberText(double value);

  std::string_view view() const { return {text_.data(), bytes_}; }

 private:
  template <typename... Arguments>
  void write(Arguments... arguments);

  std::array<char, 32> text_{};
  std::size_t bytes_ = 0;
};

}  // namespace annulus::statemachine::kv::redis
