#include "services/redis/numbers.h"

#include <algorithm>
#include <cerrno>
#include <charconv>
#include <clocale>
#include <cmath>
#include <cstdlib>
#include <limits>
#include "dataplane/wire_int.h"

#include "services/kv/work_meter.h"
#include "services/redis/extended_precision.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// It holds the largest long double with 17 decimals.
constexpr std::size_t kLongDoubleBytesMax = std::size_t{5} * 1'024;

locale_t c_locale() {
  static const locale_t kLocale =
      newlocale(LC_ALL_MASK, "C", nullptr);  // NOLINT(misc-misplaced-const)
  return kLocale;
}

template <typename Real>
bool parse_real(std::string_view text, Real (*convert)(const char*, char**, locale_t),
                Real& value) {
  if (text.empty() || text[0] == ' ' || (text[0] >= '\t' && text[0] <= '\r')) return false;
  count_work(number_parse_work(text.size()));
  const std::string terminated(text);
  char* end = nullptr;
  errno = 0;
  value = convert(terminated.c_str(), &end, c_locale());
  if (std::isnormal(value)) count_work(4 * static_cast<std::uint64_t>(std::abs(std::ilogb(value))));
  const bool is_out_of_range = errno == ERANGE && (std::isinf(value) || value == 0);
  return end == terminated.c_str() + terminated.size() && !is_out_of_range && !std::isnan(value);
}

/// Scores are often times, which have more digits than this. It adds up neighbours within one word.
bool take_eight_digits(std::string_view text, std::int64_t& value) {
  constexpr std::uint64_t kEachByte = 0x0101010101010101;
  if (text.size() < sizeof(u64le)) return false;
  std::uint64_t word = reinterpret_cast<const u64le*>(text.data())->get() ^ '0' * kEachByte;
  if (((word | (word + 6 * kEachByte)) & 0xf0 * kEachByte) != 0) return false;
  word = (10 * word + (word >> 8U)) & 0x00ff00ff00ff00ff;
  word = (100 * word + (word >> 16U)) & 0x0000ffff0000ffff;
  value = static_cast<std::int64_t>((10'000 * word + (word >> 32U)) & 0xffffffff);
  return true;
}

}  // namespace

bool parse_integer(std::string_view text, std::int64_t& value) {
  constexpr std::size_t kTextBytesMax = 20;  // A longer text need not be read to its end.
  if (text.size() == 1 && text[0] >= '0' && text[0] <= '9') {
    value = text[0] - '0';
    return true;
  }
  const std::string_view digits = text.substr(text.starts_with('-') ? 1 : 0);
  if (digits.empty() || text.size() > kTextBytesMax || (digits[0] == '0' && text.size() > 1))
    return false;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), value);
  return error == std::errc{} && end == text.data() + text.size();
}

bool parse_double(std::string_view text, double& value) {
  constexpr std::size_t kDigitsMax = 18;  // So many fit into an integer.
  std::int64_t integer = 0;
  std::size_t digits = take_eight_digits(text, integer) ? 8 : 0;
  for (; digits < std::min(text.size(), kDigitsMax); ++digits) {
    const unsigned digit = static_cast<std::uint8_t>(text[digits]) - unsigned{'0'};
    if (digit > 9) break;
    integer = 10 * integer + digit;
  }
  if ((digits != 0 && digits == text.size()) || parse_integer(text, integer)) {
    value = static_cast<double>(integer);
    return true;
  }
  return parse_real(text, strtod_l, value);
}

bool parse_long_double(std::string_view text, long double& value) {
  return text.size() < kLongDoubleBytesMax && parse_real(text, parse_extended, value);
}

std::string format_long_double(long double value) {
  std::array<char, kLongDoubleBytesMax> room{};
  std::string text(
      room.data(),
      std::to_chars(room.begin(), room.end(), value, std::chars_format::fixed, 17).ptr);
  count_work(2'000 + 200 * text.size());
  text.erase(text.find_last_not_of('0') + 1);
  if (text.back() == '.') text.pop_back();
  return text == "-0" ? "0" : text;
}

template <typename... Arguments>
void NumberText::write(Arguments... arguments) {
  const char* const end = std::to_chars(text_.begin(), text_.end(), arguments...).ptr;
  bytes_ = static_cast<std::size_t>(end - text_.data());
}

NumberText::NumberText(std::int64_t value) { write(value); }
NumberText::NumberText(std::uint64_t value) { write(value); }

NumberText::NumberText(double value) {
  if (value != 0 && std::abs(value) < 1e15 && value == std::floor(value)) {
    write(static_cast<std::int64_t>(value));
  } else {
    count_work(number_format_work(value));
    write(value, std::chars_format::general, std::numeric_limits<double>::max_digits10);
  }
}

}  // namespace annulus::statemachine::kv::redis
