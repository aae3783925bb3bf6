#include "services/redis/group_border.h"

#include "services/kv/kv_tag.h"
#include "services/rdb/input.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis {
namespace {

std::string_view pattern_of_search(const CommandInfo& command, Arguments arguments) {
  if (command.name == "keys") return arguments[1];
  std::string_view pattern = "*";
  for (std::size_t i = 2; i + 1 < arguments.size(); i += 2) {
    if (equals_ignoring_case(arguments[i], "match")) pattern = arguments[i + 1];
  }
  return pattern;
}

}  // namespace

std::optional<std::string_view> key_of_search(const CommandInfo& command, Arguments arguments) {
  if (command.name != "keys" && command.name != "scan") return std::nullopt;
  const std::string_view pattern = pattern_of_search(command, arguments);
  const std::string_view prefix = pattern.substr(0, pattern.find_first_of("*?[\\"));
  const bool has_one_class = prefix == pattern || hash_tag(as_bytes(prefix)).size() < prefix.size();
  return has_one_class ? std::optional(prefix) : std::nullopt;
}

std::string explain_border(Arguments script, std::string_view wanted, std::string_view remedy) {
  const Arguments declared = counted_keys(script, 2);
  const std::string home = declared.empty() ? "the first group, since it has no KEYS"
                                            : "the group of " + describe_key(declared.front());
  return "CROSSSLOT the script runs in " + home + ", and cannot reach " + std::string(wanted) +
         " in another group; " + std::string(remedy);
}

std::string describe_key(std::string_view name) { return "the key " + rdb::quoted_name(name); }

}  // namespace annulus::statemachine::kv::redis
