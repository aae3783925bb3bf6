#include "proxy/features/introspection/command_introspection.h"

#include <algorithm>
#include <array>
#include <string>
#include <utility>
#include <vector>

#include "proxy/features/introspection/command_syntax.h"
#include "proxy/features/introspection/key_specs.h"
#include "proxy/features/introspection/syntax_tree.h"
#include "proxy/protocol/commands/command_errors.h"
#include "proxy/protocol/users/user.h"
#include "services/kv/kv_glob.h"

namespace annulus::proxy {
namespace {

std::vector<const CommandInfo*> subcommands_of(const CommandInfo& container) {
  std::vector<const CommandInfo*> found;
  const std::string prefix = std::string(container.name) + "|";
  for (const CommandInfo* command : all_commands()) {
    if (command->name.starts_with(prefix)) found.push_back(command);
  }
  return found;
}

std::uint64_t count_commands() {
  std::uint64_t count = 0;
  for (const CommandInfo* command : all_commands()) count += command->is_subcommand() ? 0 : 1;
  return count;
}

std::vector<std::string_view> category_names_of(const CommandInfo& command) {
  const acl::CategoryMask categories = acl::categories_of(command);
  std::vector<std::string_view> names;
  for (const std::string_view name : acl::kCategoryNames) {
    if ((categories & acl::find_category(name)) != 0) names.push_back(name);
  }
  return names;
}

/// As in Redis, a script or a message is neither a read nor a write.
std::vector<std::string_view> flag_names_of(const CommandInfo& command) {
  if (command.is_container()) return {};
  const acl::CategoryMask categories = acl::categories_of(command);
  const auto is_in = [categories](std::string_view category) {
    return (categories & acl::find_category(category)) != 0;
  };
  const bool runs_script = command.group == "scripting" && !command.is_subcommand();
  const bool needs_no_data = !is_replicated(command) || is_in("pubsub");
  const auto flags = std::to_array<std::pair<std::string_view, bool>>({
      {"write", is_in("write")},
      {"readonly", is_in("read") || (runs_script && command.has(redis::kReads))},
      {"denyoom", command.has(redis::kDenyOom) || command.name == "function|restore"},
      {"admin", is_in("admin") && command.name != "role" && command.name != "lastsave"},
      {"pubsub", is_in("pubsub")},
      {"noscript", command.has(redis::kNotInScripts)},
      {"blocking", is_in("blocking")},
      {"loading", needs_no_data},
      {"stale", needs_no_data},
      {"fast", is_in("fast")},
      {"no_auth", command.has(redis::kNoAuth)},
      {"no_mandatory_keys", runs_script},
      {"no_multi", command.has(redis::kNotInMulti)},
      {"movablekeys", has_movable_keys(command)},
  });
  std::vector<std::string_view> names;
  for (const auto& [name, applies] : flags) {
    if (applies) names.push_back(name);
  }
  return names;
}

void write_command_info(const CommandInfo& command, RespWriter& writer) {
  writer.array(10);
  writer.bulk(command.name);
  writer.integer(command.arity);
  const std::vector<std::string_view> flags = flag_names_of(command);
  writer.set(flags.size());
  for (std::string_view flag : flags) writer.simple(flag);
  const redis::KeyRange keys = reported_key_range(command);
  writer.integer(keys.first);
  writer.integer(keys.last);
  writer.integer(keys.step);
  const auto categories = category_names_of(command);
  writer.set(categories.size());
  for (std::string_view category : categories) {
    writer.simple("@" + std::string(category));
  }
  writer.array(0);  // tips
  write_key_specs(command, writer);
  const auto subcommands = subcommands_of(command);
  writer.array(subcommands.size());
  for (const CommandInfo* subcommand : subcommands) write_command_info(*subcommand, writer);
}

/// `keys` counts the keys so far, each of which has a specification in COMMAND INFO.
void write_arguments(const std::vector<SyntaxNode>& nodes, std::uint64_t& keys,
                     RespWriter& writer) {
  writer.bulk("arguments");
  writer.array(nodes.size());
  for (const SyntaxNode& node : nodes) {
    const auto write_text = [&writer](std::string_view name, std::string_view text) {
      writer.bulk(name);
      writer.bulk(text);
    };
    std::vector<std::string_view> flags;
    if (node.is_optional) flags.emplace_back("optional");
    if (node.is_repeated) flags.emplace_back("multiple");
    if (node.repeats_token) flags.emplace_back("multiple_token");
    const bool is_key = node.type == "key";
    writer.map(3 + (is_key ? 1 : 0) + (node.token.empty() ? 0 : 1) + (flags.empty() ? 0 : 1));
    write_text("name", node.name);
    write_text("type", node.type);
    if (node.children.empty()) write_text("display_text", node.name);
    if (is_key) {
      writer.bulk("key_spec_index");
      writer.count(keys++);
    }
    if (!node.token.empty()) write_text("token", node.token);
    if (!flags.empty()) {
      writer.bulk("flags");
      writer.set(flags.size());
      for (const std::string_view flag : flags) writer.simple(flag);
    }
    if (!node.children.empty()) write_arguments(node.children, keys, writer);
  }
}

void write_docs(const CommandInfo& command, RespWriter& writer) {
  const auto subcommands = subcommands_of(command);
  writer.bulk(command.name);
  const std::vector<SyntaxNode> arguments = parse_syntax(syntax_of(command));
  writer.map(3 + (arguments.empty() ? 0 : 1) + (subcommands.empty() ? 0 : 1));
  writer.bulk("summary");
  writer.bulk(command.summary);
  writer.bulk("since");
  writer.bulk(command.since);
  writer.bulk("group");
  writer.bulk(command.group);
  if (std::uint64_t keys = 0; !arguments.empty()) write_arguments(arguments, keys, writer);
  if (subcommands.empty()) return;
  writer.bulk("subcommands");
  writer.map(subcommands.size());
  for (const CommandInfo* subcommand : subcommands) write_docs(*subcommand, writer);
}

/// A command by name, or a subcommand by "container|name".
const CommandInfo* find_any(std::string_view name) {
  const std::size_t bar = name.find('|');
  const CommandInfo* const command = find_command(name.substr(0, bar));
  if (command == nullptr || command->has(redis::kInternal)) return nullptr;
  return bar == std::string_view::npos ? command : find_subcommand(*command, name.substr(bar + 1));
}

void write_all_info(RespWriter& writer) {
  writer.array(count_commands());
  for (const CommandInfo* command : all_commands()) {
    if (!command->is_subcommand()) write_command_info(*command, writer);
  }
}

/// COMMAND LIST [FILTERBY MODULE name | ACLCAT category | PATTERN pattern]
void write_list(redis::Arguments options, RespWriter& writer) {
  const bool filtered = options.size() == 3 && equals_ignoring_case(options[0], "FILTERBY");
  const bool by_module = filtered && equals_ignoring_case(options[1], "MODULE");
  const bool by_category = filtered && equals_ignoring_case(options[1], "ACLCAT");
  const bool by_pattern = filtered && equals_ignoring_case(options[1], "PATTERN");
  if (!options.empty() && !by_module && !by_category && !by_pattern) {
    return writer.error("ERR syntax error");
  }
  if (by_pattern && options[2].size() > statemachine::kv::kPatternBytesMax) {
    return writer.error(statemachine::kv::long_pattern_error(options[2]));
  }
  const std::string pattern = options.empty() ? "*" : lower_case(options[2]);
  statemachine::kv::Glob glob(pattern);
  std::vector<std::string_view> names;
  for (const CommandInfo* row : all_commands()) {
    const CommandInfo& command = *row;
    const auto categories = category_names_of(command);
    const bool listed =
        by_category ? std::any_of(categories.begin(), categories.end(),
                                  [&](auto each) { return equals_ignoring_case(each, pattern); })
                    : !by_module && glob.matches(command.name);
    if (listed) names.push_back(command.name);
  }
  writer.array(names.size());
  for (std::string_view name : names) writer.bulk(name);
}

}  // namespace

void command_help(std::string_view container, RespWriter& writer) {
  std::vector<std::string> lines = {upper_case(container) +
                                    " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"};
  for (const CommandInfo* command : subcommands_of(*find_command(container))) {
    const std::string syntax(syntax_of(*command));
    lines.push_back(upper_case(command->name.substr(container.size() + 1)) +
                    (syntax.empty() ? "" : " ") + syntax);
    lines.push_back("    " + std::string(command->summary));
  }
  writer.array(lines.size());
  for (const std::string& line : lines) writer.simple(line);
}

void command_introspection(const CommandInfo& command, redis::Arguments arguments,
                           RespWriter& writer) {
  const auto named = arguments.subspan(std::min<std::size_t>(arguments.size(), 2));
  constexpr std::size_t kNamesMax = 1'000;
  if (named.size() > kNamesMax && command.id != CommandId::kCommandGetKeys) {
    return writer.error("ERR too many names: COMMAND describes at most " +
                        std::to_string(kNamesMax) + " at a time; name none to get all commands");
  }
  switch (command.id) {
    case CommandId::kCommandCount:
      return writer.integer(static_cast<std::int64_t>(count_commands()));
    case CommandId::kCommandGetKeys:
      return write_keys_of(named, command.name.ends_with("flags"), writer);
    case CommandId::kCommandList:
      return write_list(named, writer);
    case CommandId::kCommandInfo:
      if (named.empty()) return write_all_info(writer);
      writer.array(named.size());
      for (std::string_view name : named) {
        const CommandInfo* found = find_any(name);
        found == nullptr ? writer.null() : write_command_info(*found, writer);
      }
      return;
    case CommandId::kCommandDocs: {
      std::vector<const CommandInfo*> found;
      for (const CommandInfo* each : all_commands()) {
        if (named.empty() && !each->is_subcommand()) found.push_back(each);
      }
      for (std::string_view name : named) {
        // A repeated name must not multiply a long reply.
        const CommandInfo* const each = find_any(name);
        if (each != nullptr && std::ranges::count(found, each) == 0) found.push_back(each);
      }
      writer.map(found.size());
      for (const CommandInfo* each : found) write_docs(*each, writer);
      return;
    }
    default:
      return write_all_info(writer);
  }
}

}  // namespace annulus::proxy
