#include "services/kv_service/kv_description.h"

#include <cctype>

#include "services/lua/sha1.h"
#include "services/redis/body.h"

namespace annulus::statemachine::kv {
namespace {

/// A client chose this name, so it must not be able to forge a log line or flood a status report.
std::string printable_name(std::string_view name) {
  constexpr std::size_t kNameBytesMax = 64;
  std::string text(name.substr(0, kNameBytesMax));
  for (char& each : text) {
    if (std::isalnum(static_cast<unsigned char>(each)) == 0 && each != '_') each = '?';
  }
  return text;
}

std::string describe_redis_command(const redis::ParsedBody& parsed) {
  std::string name(parsed.command().name);
  for (char& each : name) each = each == '|' ? ' ' : static_cast<char>(std::toupper(each));
  const redis::Arguments arguments = parsed.arguments();
  if (name.starts_with("FCALL")) return name + " of function " + printable_name(arguments[1]);
  if (name.starts_with("EVALSHA")) return name + " of script " + printable_name(arguments[1]);
  if (!name.starts_with("EVAL")) return name;
  return name + " of script " + std::string(redis::lua::sha1(arguments[1]).text());
}

/// Proxies translate some Redis commands into native operations. Those that can take long are
/// named as the client knows them.
std::string describe_operation(std::uint8_t op) {
  switch (static_cast<KvOp>(op)) {
    case KvOp::kScan:
      return "KEYS or SCAN";
    case KvOp::kClear:
      return "FLUSHALL or FLUSHDB";
    case KvOp::kCountBits:
      return "BITCOUNT";
    case KvOp::kSurvey:
    case KvOp::kEvict:
      return "eviction";
    default:
      return "key-value operation " + std::to_string(op);
  }
}

}  // namespace

std::string describe_command(std::span<const std::byte> body) {
  if (const redis::ParsedBody parsed(body); parsed.valid()) return describe_redis_command(parsed);
  return describe_operation(body.empty() ? 0 : std::to_integer<std::uint8_t>(body[0]));
}

}  // namespace annulus::statemachine::kv
