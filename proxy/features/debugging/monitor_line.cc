#include "proxy/features/debugging/monitor_line.h"

#include <string_view>

namespace annulus::proxy {
namespace {

constexpr std::size_t kMonitorLineBytesMax = std::size_t{1} << 20U;

/// A mistyped HELLO may have its password anywhere, so only what is known to be harmless is shown.
bool may_be_secret(const CommandInfo& command, redis::Arguments arguments, std::size_t index) {
  if (command.id != CommandId::kHello || index == 0) {
    return command.id == CommandId::kAuth && index != 0;
  }
  if (arguments[1] != "2" && arguments[1] != "3") return true;
  if (index == 1) return false;
  for (std::size_t option = 2; option <= index;) {
    const bool is_login = equals_ignoring_case(arguments[option], "AUTH");
    if (!is_login && !equals_ignoring_case(arguments[option], "SETNAME")) break;
    if (index == option || (index == option + 1 && !is_login)) return false;
    option += is_login ? 3 : 2;
  }
  return true;
}

void append_escaped(std::string& line, char each) {
  constexpr std::string_view kSpecial = "\\\"\n\r\t\a\b";
  constexpr std::string_view kLetters = "\\\"nrtab";
  constexpr std::string_view kHexDigits = "0123456789abcdef";
  const auto byte = static_cast<std::uint8_t>(each);
  if (byte >= ' ' && byte <= '~' && each != '\\' && each != '"') {
    line += each;
  } else if (const std::size_t at = kSpecial.find(each); at != std::string_view::npos) {
    line += {'\\', kLetters[at]};
  } else {
    line += {'\\', 'x', kHexDigits[byte >> 4U], kHexDigits[byte & 0xfU]};
  }
}

void append_quoted(std::string& line, std::string_view argument) {
  line += " \"";
  for (; !argument.empty() && line.size() < kMonitorLineBytesMax; argument.remove_prefix(1)) {
    append_escaped(line, argument[0]);
  }
  if (!argument.empty()) {
    line.append("... (").append(std::to_string(argument.size())).append(" more bytes)");
  }
  line += '"';
}

}  // namespace

std::string monitor_line(std::int64_t unix_time_us, const Connection& client,
                         const CommandInfo& command, redis::Arguments arguments) {
  constexpr std::int64_t kPerSecond = 1'000'000;
  const unsigned database = client.transaction.open() ? client.queued_database : client.database;
  std::string line = "+";
  line.append(std::to_string(unix_time_us / kPerSecond)).append(".");
  line.append(std::to_string(kPerSecond + unix_time_us % kPerSecond), 1);  // with leading zeros
  line.append(" [").append(std::to_string(database)).append(" ");
  line.append(client.peer.text()).append("]");
  std::size_t shown = 0;
  for (; shown < arguments.size() && line.size() < kMonitorLineBytesMax; ++shown) {
    append_quoted(line, may_be_secret(command, arguments, shown) ? "(redacted)" : arguments[shown]);
  }
  if (const std::size_t left = arguments.size() - shown; left != 0) {
    line.append(" \"... (").append(std::to_string(left)).append(" more arguments)\"");
  }
  line += "\r\n";
  return line;
}

}  // namespace annulus::proxy
