#include "node/config/toml_limits.h"

#include <algorithm>
#include <istream>

namespace annulus::tools {
namespace {

/// Returns the position after the string that begins at `at`, or the size if that has no end.
std::size_t end_of_toml_string(std::string_view text, std::size_t at) {
  const char quote = text[at];
  const bool is_multiline = text.substr(at).starts_with(std::string(3, quote));
  const std::string delimiter(is_multiline ? 3 : 1, quote);
  for (at += delimiter.size(); at < text.size() && !text.substr(at).starts_with(delimiter);) {
    at += quote == '"' && text[at] == '\\' ? 2 : 1;
  }
  // The content of a multi-line string may end with quotes.
  return std::min(is_multiline ? text.find_first_not_of(quote, at) : at + 1, text.size());
}

}  // namespace

std::string read_config_text(std::istream& file) {
  std::string text(kConfigBytesMax + 1, '\0');
  file.read(text.data(), std::ssize(text));
  text.resize(static_cast<std::size_t>(file.gcount()));
  return text;
}

/// Where this misreads a text, the text is not valid TOML, and the parser stops there too.
Status check_toml_limits(std::string_view text, const std::string& path) {
  if (text.size() > kConfigBytesMax) {
    return Error{path + ": is too large: a configuration has at most " +
                 std::to_string(kConfigBytesMax) + " bytes; see whether this is the right file"};
  }
  std::size_t parts = 1;
  for (std::size_t at = 0; at < text.size();) {
    const char next = text[at];
    if (next == '.' && ++parts > kKeyPartsMax) {
      const auto line = 1 + std::ranges::count(text.substr(0, at), '\n');
      return Error{path + ":" + std::to_string(line) + ": a key has more than " +
                   std::to_string(kKeyPartsMax) +
                   " parts; put the text in quotes if it is a value, such as a host name"};
    }
    if (next == '\n' || next == '=' || next == ',') parts = 1;
    if (next == '"' || next == '\'') {
      at = end_of_toml_string(text, at);
    } else {
      at = next == '#' ? text.find('\n', at) : at + 1;
    }
  }
  return {};
}

}  // namespace annulus::tools
