#include "statemachine/services/kv/redis/lua/shebang.h"

#include <algorithm>

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::string_view kShebangSpaces = " \t\r";

/// Takes what precedes the first separator off the front, and that separator.
std::string_view take_until(std::string_view& text, std::string_view separators) {
  const std::string_view word = text.substr(0, text.find_first_of(separators));
  text.remove_prefix(std::min(text.size(), word.size() + 1));
  return word;
}

Shebang wrong_shebang(std::string_view reason, std::string_view word = {}) {
  constexpr std::size_t kQuotedBytesMax = 128;
  return {.error = std::string("ERR ").append(reason).append(word.substr(0, kQuotedBytesMax))};
}

bool set_flag(Shebang& shebang, std::string_view flag) {
  if (flag == "no-writes") return shebang.no_writes = true;
  if (flag == "allow-oom") return shebang.allow_oom = true;
  if (flag == "declared-keys") return shebang.declared_keys = true;
  // These are about the replicas and the cluster mode of Redis.
  return flag == "allow-stale" || flag == "no-cluster" || flag == "allow-cross-slot-keys";
}

}  // namespace

Shebang parse_shebang(std::string_view script) {
  if (!script.starts_with("#!")) return {};
  Shebang shebang{.bytes = script.find('\n')};
  if (shebang.bytes == std::string_view::npos) return wrong_shebang("Invalid script shebang");
  std::string_view line = script.substr(0, shebang.bytes);
  if (const std::string_view engine = take_until(line, kShebangSpaces); engine != "#!lua") {
    return wrong_shebang("Unexpected engine in script shebang: ", engine);
  }
  while (!line.empty()) {
    std::string_view option = take_until(line, kShebangSpaces);
    if (option.empty()) continue;
    if (!option.starts_with("flags=")) return wrong_shebang("Unknown lua shebang option: ", option);
    for (take_until(option, "="); !option.empty();) {
      const std::string_view flag = take_until(option, ",");
      if (!set_flag(shebang, flag))
        return wrong_shebang("Unexpected flag in script shebang: ", flag);
    }
  }
  return shebang;
}

}  // namespace annulus::statemachine::kv::redis::lua
