#include "services/lua/shebang.h"

#include <algorithm>
#include <optional>
#include <vector>

#include "services/redis/quoted_words.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::string_view kShebangSpaces = " \t\r";
constexpr std::size_t kQuotedWordBytesMax = 128;

/// Takes what precedes the first separator off the front, and that separator.
std::string_view take_until(std::string_view& text, std::string_view separators) {
  const std::string_view word = text.substr(0, text.find_first_of(separators));
  text.remove_prefix(std::min(text.size(), word.size() + 1));
  return word;
}

/// The words may lie in `memory`. There are none if the quotes are not balanced.
std::vector<std::string_view> shebang_words(std::string_view line, Rules rules,
                                            std::string& memory) {
  std::vector<std::string_view> words;
  if (rules.has_redis_7_2()) {
    memory.resize(line.size());
    if (!split_quoted_words(line, memory.data(), words)) words.clear();
    return words;
  }
  while (!line.empty()) {
    const std::string_view word = take_until(line, kShebangSpaces);
    if (!word.empty()) words.push_back(word);
  }
  return words;
}

Shebang wrong_shebang(std::string_view reason, std::string_view word = {}) {
  return {.error = std::string("ERR ").append(reason).append(word.substr(0, kQuotedWordBytesMax))};
}

bool set_flag(Shebang& shebang, std::string_view flag) {
  if (flag == "no-writes") return shebang.no_writes = true;
  if (flag == "allow-oom") return shebang.allow_oom = true;
  if (flag == "declared-keys") return shebang.declared_keys = true;
  // These are about the replicas and the cluster mode of Redis.
  return flag == "allow-stale" || flag == "no-cluster" || flag == "allow-cross-slot-keys";
}

}  // namespace

Shebang parse_shebang(std::string_view script, Rules rules) {
  if (!script.starts_with("#!")) return {};
  Shebang shebang{.bytes = script.find('\n')};
  if (shebang.bytes == std::string_view::npos) return wrong_shebang("Invalid script shebang");
  std::string memory;
  const auto words = shebang_words(script.substr(0, shebang.bytes), rules, memory);
  if (words.empty()) return wrong_shebang("Invalid engine in script shebang");
  if (words[0] != "#!lua") return wrong_shebang("Unexpected engine in script shebang: ", words[0]);
  for (std::string_view option : Arguments(words).subspan(1)) {
    if (!option.starts_with("flags=")) return wrong_shebang("Unknown lua shebang option: ", option);
    for (take_until(option, "="); !option.empty();) {
      const std::string_view flag = take_until(option, ",");
      if (!set_flag(shebang, flag))
        return wrong_shebang("Unexpected flag in script shebang: ", flag);
    }
  }
  return shebang;
}

Shebang parse_library_shebang(std::string_view library, Rules rules) {
  constexpr std::string_view kNameOption = "name=";
  if (!library.starts_with("#!")) return wrong_shebang("Missing library metadata");
  const std::size_t bytes = library.find('\n');
  if (bytes == std::string_view::npos) return wrong_shebang("Invalid library metadata");
  std::string memory;
  const auto words = shebang_words(library.substr(0, bytes), rules, memory);
  if (words.empty()) return wrong_shebang("Invalid library metadata");
  const std::string_view engine = words[0].substr(2);
  std::optional<std::string_view> name;
  for (const std::string_view option : Arguments(words).subspan(1)) {
    if (!equals_ignoring_case(option.substr(0, kNameOption.size()), kNameOption)) {
      return wrong_shebang("Invalid metadata value given: ", option);
    }
    if (name)
      return wrong_shebang("Invalid metadata value, name argument was given multiple times");
    name = option.substr(kNameOption.size());
  }
  if (!name) return wrong_shebang("Library name was not given");
  if (!name_error(*name).empty()) return {.error = std::string(name_error(*name))};
  if (!equals_ignoring_case(engine, "lua")) {
    return wrong_shebang("Engine '" + std::string(engine.substr(0, kQuotedWordBytesMax)) +
                         "' not found");
  }
  return {.bytes = bytes, .name = std::string(*name)};
}

std::string_view name_error(std::string_view name) {
  constexpr std::size_t kNameBytesMax = 255;
  constexpr std::string_view kAllowed =
      "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_";
  if (name.size() > kNameBytesMax) return "ERR a library or function name has at most 255 bytes";
  if (!name.empty() && name.find_first_not_of(kAllowed) == std::string_view::npos) return {};
  return "ERR Library names can only contain letters, numbers, or underscores(_) and must be at "
         "least one character long";
}

}  // namespace annulus::statemachine::kv::redis::lua
