#include "dataplane/quoting.h"

#include <algorithm>
#include <bit>
#include <cstdint>

namespace annulus {
namespace {

bool is_plain_in_shell(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') ||
         std::string_view("_-+.,/:@%").find(c) != std::string_view::npos;
}

/// Returns the length of the character at the front of `text`, or 0 if it is not valid UTF-8 or
/// if it is a control character. Those include the ones that end a line or reorder its text.
std::size_t printable_character_bytes(std::string_view text) {
  const auto first = static_cast<std::uint8_t>(text[0]);
  if (first < 0x80) return first >= ' ' && first <= '~' ? 1 : 0;
  const auto length = static_cast<std::size_t>(std::countl_one(first));
  if (length < 2 || length > 4 || length > text.size()) return 0;
  std::uint32_t code = first & (0x7fU >> length);
  for (const char c : text.substr(1, length - 1)) {
    const auto byte = static_cast<std::uint8_t>(c);
    if ((byte & 0xc0U) != 0x80) return 0;
    code = code << 6U | (byte & 0x3fU);
  }
  const auto is_in = [code](std::uint32_t low, std::uint32_t high) {
    return code >= low && code <= high;
  };
  const std::uint32_t lowest = length == 2 ? 0xa0 : length == 3 ? 0x800 : 0x10000;
  const bool is_valid = is_in(lowest, 0x10ffff) && !is_in(0xd800, 0xdfff);
  return is_valid && !is_in(0x2028, 0x202e) && !is_in(0x2066, 0x2069) ? length : 0;
}

}  // namespace

std::string shell_word(std::string_view text) {
  if (!text.empty() && std::ranges::all_of(text, is_plain_in_shell)) return std::string(text);
  std::string word = "'";
  while (!text.empty()) {
    const auto byte = static_cast<std::uint8_t>(text[0]);
    const std::size_t length = printable_character_bytes(text);
    if (byte == '\'') {
      word += "'\\''";
    } else if (length != 0 || byte == '\n') {  // A command substitution would drop a line feed.
      word += text.substr(0, std::max<std::size_t>(length, 1));
    } else {
      // A terminal would act on this byte instead of showing it, and not every shell knows $'...'.
      word += "'\"$(printf '\\";
      for (const unsigned shift : {6U, 3U, 0U}) {
        word += static_cast<char>('0' + ((byte >> shift) & 7));
      }
      word += "')\"'";
    }
    text.remove_prefix(std::max<std::size_t>(length, 1));
  }
  return word + "'";
}

std::string shell_path(std::string_view path) {
  const bool is_ambiguous = path.starts_with('-') || path.find(':') < path.find('/');
  return shell_word((is_ambiguous ? "./" : "") + std::string(path));
}

std::string log_text(std::string_view text, std::size_t bytes_max) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string line;
  for (std::string_view rest = text.substr(0, bytes_max); !rest.empty();) {
    const auto byte = static_cast<std::uint8_t>(rest[0]);
    const std::size_t length = printable_character_bytes(rest);
    if (length == 0) {
      line += {'\\', 'x', kDigits[byte >> 4U], kDigits[byte & 0xfU]};
    } else {
      line += rest.substr(0, length);
    }
    rest.remove_prefix(std::max<std::size_t>(length, 1));
  }
  return text.size() > bytes_max ? line + "..." : line;
}

}  // namespace annulus
