#include "proxy/protocol/resp/resp_parser.h"

#include <algorithm>
#include <climits>
#include <cstring>
#include <utility>

#include "services/redis/quoted_words.h"

namespace annulus::proxy {
namespace {

constexpr std::int64_t kBulkBytesMax = 512LL << 20;  // Redis' proto-max-bulk-len
constexpr std::size_t kNoEnd = ~std::size_t{0};

/// Where the line that starts at `from` ends ('\r'; the byte after it is there too), or kNoEnd.
std::size_t line_end(std::string_view input, std::size_t from) {
  const std::size_t at = input.find('\r', from);
  return at != std::string_view::npos && at + 1 < input.size() ? at : kNoEnd;
}

/// The line "*<count>" or "$<count>" that short_count() reads has at most so many bytes.
constexpr std::size_t kShortLineBytes = 10;

/// Decodes what nearly every line is: its mark, and a plain count of one to seven digits. Returns
/// where the next line begins. Otherwise it returns null, and line_end() and parse_integer()
/// decide. It reads only below `end`.
inline const char* short_count(const char* line, const char* end, char mark, std::uint32_t& count) {
  if (end - line < 4 || line[0] != mark) return nullptr;
  const char* const last = std::min(end, line + kShortLineBytes) - 2;
  const auto digit_at = [](const char* at) { return static_cast<std::uint8_t>(*at) - 48U; };
  const char* at = line + 1;
  count = digit_at(at++);
  if (count > 9) return nullptr;
  for (; *at != '\r'; ++at) {
    if (at == last || digit_at(at) > 9 || count == 0) return nullptr;
    count = count * 10 + digit_at(at);
  }
  return at + 2;
}

/// Takes the usual command, which is an array that has arrived whole and has only short counts.
/// Returns its size, or 0 if it is any other input.
std::size_t parse_whole_array(std::string_view input, std::vector<std::string_view>& arguments) {
  static_assert(9'999'999 < kArgumentBytesMax);
  const char* const end = input.data() + std::min<std::size_t>(input.size(), kCommandBytesMax);
  std::uint32_t count = 0;
  const char* at = short_count(input.data(), end, '*', count);
  if (at == nullptr || count > kArgumentsMax) return 0;
  for (; count != 0; --count) {
    std::uint32_t bytes = 0;
    at = short_count(at, end, '$', bytes);
    if (at == nullptr || static_cast<std::size_t>(end - at) < bytes + 2) {
      arguments.clear();
      return 0;
    }
    arguments.emplace_back(at, bytes);
    at += bytes + 2;
  }
  return static_cast<std::size_t>(at - input.data());
}

}  // namespace

ParseOutcome RespParser::broken(std::string_view why) {
  error_bytes_ = static_cast<std::uint8_t>(std::min(why.size(), error_.size()));
  std::memcpy(error_.data(), why.data(), error_bytes_);
  return ParseOutcome::kBroken;
}

ParseOutcome RespParser::incomplete(std::size_t position, std::size_t needed) {
  walked_ = static_cast<std::uint32_t>(position);
  needed_ = needed;
  return ParseOutcome::kIncomplete;
}

ParseOutcome RespParser::next(std::string_view input, Arguments& arguments, std::size_t& consumed) {
  needed_ = 0;
  arguments.items_.clear();
  consumed = skipping_ || walked_ != 0 ? 0 : parse_whole_array(input, arguments.items_);
  return consumed != 0 ? ParseOutcome::kCommand : parse_general(input, arguments, consumed);
}

ParseOutcome RespParser::parse_general(std::string_view input, Arguments& arguments,
                                       std::size_t& consumed) {
  if (skipping_) return skip(input, std::exchange(walked_, 0), consumed);
  if (input.empty()) return incomplete(0, 1);
  if (input[0] != '*') return inline_command(input, arguments, consumed);
  if (walked_ != 0) {
    // Part of this command was walked before: walk on to its end, then once more for the arguments.
    const ParseOutcome outcome = walk(input, nullptr, consumed);
    if (outcome != ParseOutcome::kCommand) return outcome;
    walked_ = 0;
  }
  const ParseOutcome outcome = first_line(input, consumed);
  if (outcome != ParseOutcome::kCommand || arguments_left_ == 0) return outcome;
  return walk(input, &arguments, consumed);
}

// The line "*<count>". Leaves walked_ after it and the count in arguments_left_.
ParseOutcome RespParser::first_line(std::string_view input, std::size_t& consumed) {
  const std::size_t end = line_end(input, 1);
  if (end == kNoEnd) {
    if (input.size() > kLineBytesMax) return broken("Protocol error: too big mbulk count string");
    return incomplete(0, input.size() + 1);
  }
  std::int64_t count = 0;
  if (!parse_integer(input.substr(1, end - 1), count) || count > INT_MAX) {
    return broken("Protocol error: invalid multibulk length");
  }
  walked_ = static_cast<std::uint32_t>(end + 2);
  arguments_left_ = count <= 0 ? 0 : static_cast<std::uint32_t>(count);
  if (arguments_left_ > kArgumentsMax) return start_skipping(input, 0, consumed);
  if (arguments_left_ == 0) {
    consumed = walked_;
    walked_ = 0;
  }
  return ParseOutcome::kCommand;
}

// The line "$<length>" at `at`: where its argument begins, and how long it is.
ParseOutcome RespParser::bulk_line(std::string_view input, std::size_t at, std::size_t& begin,
                                   std::int64_t& bytes) {
  std::uint32_t count = 0;
  if (const char* const next =
          short_count(input.data() + at, input.data() + input.size(), '$', count)) {
    begin = static_cast<std::size_t>(next - input.data());
    bytes = count;
    return ParseOutcome::kCommand;
  }
  const std::size_t end = at < input.size() ? line_end(input, at) : kNoEnd;
  if (end == kNoEnd) {
    if (input.size() - at <= kLineBytesMax) return ParseOutcome::kIncomplete;
    return broken("Protocol error: too big bulk count string");
  }
  if (input[at] != '$') {
    char text[] = "Protocol error: expected '$', got '?'";
    text[sizeof(text) - 3] = input[at];
    return broken({text, sizeof(text) - 1});
  }
  if (!parse_integer(input.substr(at + 1, end - at - 1), bytes) || bytes < 0 ||
      bytes > kBulkBytesMax) {
    return broken("Protocol error: invalid bulk length");
  }
  begin = end + 2;
  return ParseOutcome::kCommand;
}

ParseOutcome RespParser::walk(std::string_view input, Arguments* arguments, std::size_t& consumed) {
  std::size_t at = walked_;
  while (arguments_left_ > 0) {
    std::size_t begin = 0;
    std::int64_t bytes = 0;
    const ParseOutcome line = bulk_line(input, at, begin, bytes);
    if (line == ParseOutcome::kIncomplete) return incomplete(at, input.size() + 1);
    if (line == ParseOutcome::kBroken) return line;
    const std::size_t after = begin + static_cast<std::size_t>(bytes) + 2;
    if (bytes > kArgumentBytesMax || after > kCommandBytesMax) {
      walked_ = static_cast<std::uint32_t>(begin);
      arguments_left_ -= 1;
      return start_skipping(input, static_cast<std::uint64_t>(bytes) + 2, consumed);
    }
    if (after > input.size()) return incomplete(at, after);
    if (arguments != nullptr) {
      arguments->items_.emplace_back(input.data() + begin, after - 2 - begin);
    }
    arguments_left_ -= 1;
    at = after;
  }
  consumed = at;
  walked_ = 0;
  return ParseOutcome::kCommand;
}

ParseOutcome RespParser::start_skipping(std::string_view input, std::uint64_t bytes_left,
                                        std::size_t& consumed) {
  skipping_ = true;
  skip_bytes_ = bytes_left;
  const std::size_t from = walked_;
  walked_ = 0;
  return skip(input, from, consumed);
}

ParseOutcome RespParser::skip(std::string_view input, std::size_t from, std::size_t& consumed) {
  std::size_t at = from;
  for (;;) {
    const std::size_t dropped = std::min<std::uint64_t>(skip_bytes_, input.size() - at);
    at += dropped;
    skip_bytes_ -= dropped;
    consumed = at;
    if (skip_bytes_ > 0) break;
    if (arguments_left_ == 0) {
      skipping_ = false;
      return ParseOutcome::kTooLarge;
    }
    std::size_t begin = 0;
    std::int64_t bytes = 0;
    const ParseOutcome line = bulk_line(input, at, begin, bytes);
    if (line == ParseOutcome::kIncomplete) break;
    if (line == ParseOutcome::kBroken) return line;
    arguments_left_ -= 1;
    skip_bytes_ = static_cast<std::uint64_t>(bytes) + 2;
    at = begin;
  }
  needed_ = input.size() - consumed + 1;
  return ParseOutcome::kIncomplete;
}

ParseOutcome RespParser::inline_command(std::string_view input, Arguments& arguments,
                                        std::size_t& consumed) {
  const std::size_t newline = input.find('\n');
  if (std::min(newline, input.size()) > kLineBytesMax)
    return broken("Protocol error: too big inline request");
  if (newline == std::string_view::npos) return incomplete(0, input.size() + 1);
  std::size_t length = newline;
  if (length > 0 && input[length - 1] == '\r') --length;
  std::string_view line = input.substr(0, length);
  line = line.substr(0, line.find('\0'));
  if (!statemachine::kv::redis::split_quoted_words(line, arguments.unquoted_.data(),
                                                   arguments.items_)) {
    return broken("Protocol error: unbalanced quotes in request");
  }
  consumed = newline + 1;
  return ParseOutcome::kCommand;
}

}  // namespace annulus::proxy
