// Decimal numbers with 17 places behind the point, added exactly: as floating point would, but the
// same on every machine.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>

namespace annulus::statemachine::kv {

__extension__ using Int128 = __int128;  // in units of the last place

/// What lies beyond is no number here.
constexpr std::uint32_t kDecimalDigitsMax = 20;  // before the point
constexpr std::uint32_t kDecimalPlaces = 17;
constexpr std::uint32_t kDecimalBytesMax = 1 + kDecimalDigitsMax + 1 + kDecimalPlaces;

/// Digits with a point and an exponent, as "-1.5e3". Further places are rounded. False if `text` is
/// something else, or too great.
bool parse_decimal(std::string_view text, Int128& value);
/// Whether a sum is one that parse_decimal() reads.
bool decimal_fits(Int128 value);
/// Without zeros at the end, as "10.5".
std::string_view format_decimal(Int128 value, std::span<char, kDecimalBytesMax> text);

}  // namespace annulus::statemachine::kv
