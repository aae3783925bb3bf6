#include "services/kv/combinations/key_pattern.h"

#include <algorithm>
#include <charconv>
#include <cstdint>

namespace annulus::statemachine::kv {
namespace {

bool is_ascii_digit(char c) { return c >= '0' && c <= '9'; }
bool is_hex_digit(char c) { return is_ascii_digit(c) || ((c | ' ') >= 'a' && (c | ' ') <= 'f'); }
bool is_in_word(char c) {
  return is_ascii_digit(c) || ((c | ' ') >= 'a' && (c | ' ') <= 'z') ||
         static_cast<std::uint8_t>(c) >= 0x80;
}
/// UUIDs and Base64 have these characters within one id.
bool is_in_id(char c) { return is_in_word(c) || c == '-' || c == '_' || c == '+' || c == '='; }

std::size_t leading_bytes(std::string_view text, bool (*belongs)(char)) {
  return static_cast<std::size_t>(std::ranges::find_if_not(text, belongs) - text.begin());
}

/// How much of a word is a name, and no id. Words such as "v2" and "oauth2" are names.
std::size_t fixed_bytes_of(std::string_view word) {
  constexpr std::size_t kHexIdBytesLeast = 8;
  constexpr std::size_t kNumberedNameBytesMax = 12;
  constexpr std::size_t kNameBytesMax = 24;
  const auto digits = static_cast<std::size_t>(std::ranges::count_if(word, is_ascii_digit));
  const bool is_hex = std::ranges::all_of(word, is_hex_digit);
  if (digits == word.size() || word.size() > kNameBytesMax) return 0;
  if (is_hex && word.size() >= kHexIdBytesLeast) return 0;
  if (digits == 0 || (digits <= 2 && word.size() <= kNumberedNameBytesMax)) return word.size();
  const std::size_t letters = word.size() - digits;
  return std::ranges::all_of(word.substr(letters), is_ascii_digit) ? letters : 0;
}

}  // namespace

std::string pattern_of_key(std::string_view name) {
  std::string pattern;
  const auto add_star = [&pattern] {
    // Several ids in a row, as in an IP address, need only one star.
    if (pattern.ends_with("*.") || pattern.ends_with("*:")) pattern.pop_back();
    if (!pattern.ends_with('*')) pattern += '*';
  };
  while (!name.empty() && pattern.size() < kKeyPatternBytesMax) {
    const std::size_t word = leading_bytes(name, is_in_word);
    const std::size_t fixed = word == 0 ? 1 : fixed_bytes_of(name.substr(0, word));
    name[0] == '*' ? add_star() : void(pattern.append(name, 0, fixed));
    name.remove_prefix(fixed < word ? leading_bytes(name, is_in_id) : fixed);
    if (fixed < word) add_star();
  }
  if (pattern.size() >= kKeyPatternBytesMax) {
    pattern.resize(kKeyPatternBytesMax - 1);
    add_star();
  }
  return pattern;
}

bool is_pattern_prefix(std::string_view pattern, std::size_t bytes) {
  const char last = pattern[bytes - 1];
  if (!is_in_word(last)) return last != '*';
  return bytes < pattern.size() && !is_ascii_digit(last) &&
         (is_ascii_digit(pattern[bytes]) || pattern[bytes] == '*');
}

std::string longest_shared_prefix(std::span<const std::string> sorted, std::size_t count) {
  std::string longest;
  for (std::size_t i = 0; i + count <= sorted.size(); ++i) {
    const std::string& first = sorted[i];
    const std::string& last = sorted[i + count - 1];
    auto bytes = static_cast<std::size_t>(std::ranges::mismatch(first, last).in1 - first.begin());
    for (; bytes > longest.size(); --bytes) {
      if (is_pattern_prefix(first, bytes) && is_pattern_prefix(last, bytes)) {
        longest = first.substr(0, bytes);
      }
    }
  }
  return longest;
}

std::vector<std::string> families_of_pattern(std::string_view pattern) {
  const auto word =
      static_cast<std::size_t>(std::ranges::find_if(pattern, is_in_word) - pattern.begin());
  const bool has_colon = pattern.find(':', word) != std::string_view::npos;
  std::vector<std::string> families;
  for (std::size_t bytes = word + 1; bytes <= pattern.size(); ++bytes) {
    if (has_colon ? pattern[bytes - 1] == ':' : is_pattern_prefix(pattern, bytes)) {
      families.emplace_back(pattern.substr(0, bytes)).push_back('*');
    }
  }
  return families;
}

std::string escape_pattern(std::string_view pattern) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  std::string text;
  for (const char c : pattern) {
    const auto byte = static_cast<std::uint8_t>(c);
    if (byte > ' ' && byte <= '~' && c != '\\') {
      text += c;
    } else {
      text += {'\\', 'x', kDigits[byte >> 4U], kDigits[byte & 0xfU]};
    }
  }
  return text;
}

std::string unescape_pattern(std::string_view text) {
  std::string pattern;
  while (!text.empty()) {
    auto byte = static_cast<std::uint8_t>(text[0]);
    const bool is_escaped = text.starts_with("\\x") && text.size() >= 4 && is_hex_digit(text[2]) &&
                            is_hex_digit(text[3]);
    if (is_escaped) std::from_chars(text.data() + 2, text.data() + 4, byte, 16);
    pattern += static_cast<char>(byte);
    text.remove_prefix(is_escaped ? 4 : 1);
  }
  return pattern;
}

std::string quote_pattern(std::string_view pattern) {
  std::string text = "'";
  for (const char c : escape_pattern(pattern)) {
    if (c == '\'') {
      text += "\\x27";
    } else if (c == ',') {
      text += "\\x2c";
    } else if (text.size() == 1 && (c == '-' || c == '[')) {
      text += c == '-' ? "\\x2d" : "\\x5b";  // These would begin an option or a list.
    } else {
      text += c;
    }
  }
  return text + "'";
}

std::string pattern_of_argument(std::string_view argument) {
  const bool is_quoted =
      argument.size() >= 2 && argument.front() == '\'' && argument.back() == '\'';
  return unescape_pattern(is_quoted ? argument.substr(1, argument.size() - 2) : argument);
}

}  // namespace annulus::statemachine::kv
