#include "services/native/kv_decimal.h"

#include <charconv>

namespace annulus::statemachine::kv {

namespace {

constexpr Int128 power_of_ten(std::uint32_t exponent) {
  Int128 power = 1;
  while (exponent-- > 0) power *= 10;
  return power;
}
constexpr Int128 kOne = power_of_ten(kDecimalPlaces);
constexpr Int128 kEnd = power_of_ten(kDecimalDigitsMax + kDecimalPlaces);

/// Takes the digits off the start of `text`, into `value`, as far as that holds them. `places` says
/// how many of `value` are behind the point; less than none if digits before it are left out.
bool take_digits(std::string_view& text, bool behind_point, Int128& value, int& places) {
  const std::size_t before = text.size();
  for (; !text.empty() && text[0] >= '0' && text[0] <= '9'; text.remove_prefix(1)) {
    if (value < kEnd / 10) {
      value = value * 10 + (text[0] - '0');
      places += behind_point ? 1 : 0;
    } else {
      places -= behind_point ? 0 : 1;
    }
  }
  return text.size() != before;
}

}  // namespace

bool decimal_fits(Int128 value) { return value < kEnd && value > -kEnd; }

bool parse_decimal(std::string_view text, Int128& value) {
  const bool negative = text.starts_with('-');
  if (negative || text.starts_with('+')) text.remove_prefix(1);
  Int128 digits = 0;
  int places = 0;  // of `digits`, behind the point
  bool any = take_digits(text, false, digits, places);
  if (text.starts_with('.')) {
    text.remove_prefix(1);
    any |= take_digits(text, true, digits, places);
  }
  if (!any) return false;
  if (text.starts_with('e') || text.starts_with('E')) {
    text.remove_prefix(1);
    if (text.starts_with('+') && !text.starts_with("+-")) text.remove_prefix(1);
    int exponent = 0;
    const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), exponent);
    if (error != std::errc{} || exponent < -10'000 || exponent > 10'000) return false;
    text.remove_prefix(static_cast<std::size_t>(end - text.data()));
    places -= exponent;
  }
  if (!text.empty()) return false;
  int shift = static_cast<int>(kDecimalPlaces) - places;
  for (; shift > 0 && digits != 0; --shift) {
    if (digits >= kEnd / 10) return false;
    digits *= 10;
  }
  for (; shift < -1 && digits != 0; ++shift) digits /= 10;
  if (shift == -1) digits = (digits + 5) / 10;
  value = negative ? -digits : digits;
  return decimal_fits(value);
}

std::string_view format_decimal(Int128 value, std::span<char, kDecimalBytesMax> text) {
  const bool negative = value < 0;
  if (negative) value = -value;
  char* const end = text.data() + text.size();
  char* at = end;
  char* last = end;
  auto fraction = static_cast<std::uint64_t>(value % kOne);
  for (std::uint32_t place = 0; place < kDecimalPlaces; ++place, fraction /= 10) {
    *--at = static_cast<char>('0' + fraction % 10);
    if (last == at + 1 && *at == '0') last = at;
  }
  if (last != at) *--at = '.';
  Int128 whole = value / kOne;
  do {
    *--at = static_cast<char>('0' + static_cast<int>(whole % 10));
    whole /= 10;
  } while (whole != 0);
  if (negative) *--at = '-';
  return {at, static_cast<std::size_t>(last - at)};
}

}  // namespace annulus::statemachine::kv
