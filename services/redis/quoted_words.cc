#include "services/redis/quoted_words.h"

namespace annulus::statemachine::kv::redis {
namespace {

bool is_space(char c) { return c == ' ' || (c >= '\t' && c <= '\r'); }

/// A vertical tab or form feed separates words, but does not end one.
bool ends_word(char c) { return c == ' ' || c == '\t' || c == '\n' || c == '\r'; }

int hex_value(char c) {
  if (c >= '0' && c <= '9') return c - '0';
  if (c >= 'a' && c <= 'f') return c - 'a' + 10;
  if (c >= 'A' && c <= 'F') return c - 'A' + 10;
  return -1;
}

char escaped(char c) {
  const std::size_t at = std::string_view("nrtba").find(c);
  return at == std::string_view::npos ? c : "\n\r\t\b\a"[at];
}

/// Reads one double-quoted piece that starts after its opening quote; false when unbalanced.
bool read_double_quoted(std::string_view line, std::size_t& at, char*& out) {
  while (at < line.size()) {
    const char c = line[at];
    if (c == '\\' && at + 3 < line.size() && line[at + 1] == 'x' && hex_value(line[at + 2]) >= 0 &&
        hex_value(line[at + 3]) >= 0) {
      *out++ = static_cast<char>(hex_value(line[at + 2]) * 16 + hex_value(line[at + 3]));
      at += 4;
    } else if (c == '\\' && at + 1 < line.size()) {
      *out++ = escaped(line[at + 1]);
      at += 2;
    } else if (c == '"') {
      ++at;
      return at == line.size() || is_space(line[at]);  // nothing may follow but a space
    } else {
      *out++ = c;
      ++at;
    }
  }
  return false;
}

bool read_single_quoted(std::string_view line, std::size_t& at, char*& out) {
  while (at < line.size()) {
    if (line[at] == '\\' && at + 1 < line.size() && line[at + 1] == '\'') {
      *out++ = '\'';
      at += 2;
    } else if (line[at] == '\'') {
      ++at;
      return at == line.size() || is_space(line[at]);
    } else {
      *out++ = line[at++];
    }
  }
  return false;
}

/// Copies one word to `out`. Returns false if its quotes are not balanced.
bool read_word(std::string_view line, std::size_t& at, char*& out) {
  while (at < line.size() && !ends_word(line[at])) {
    if (line[at] == '"') return read_double_quoted(line, ++at, out);
    if (line[at] == '\'') return read_single_quoted(line, ++at, out);
    *out++ = line[at++];
  }
  return true;
}

}  // namespace

bool split_quoted_words(std::string_view line, char* out, std::vector<std::string_view>& words) {
  for (std::size_t at = 0;;) {
    while (at < line.size() && is_space(line[at])) ++at;
    if (at == line.size()) return true;
    char* const word = out;
    if (!read_word(line, at, out)) return false;
    words.emplace_back(word, out);
  }
}

}  // namespace annulus::statemachine::kv::redis
