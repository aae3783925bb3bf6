// COMMAND, its subcommands, and HELP: the command table as Redis reports its own.
#include <fnmatch.h>

#include <algorithm>
#include <string>
#include <vector>

#include "proxy/commands/local_commands.h"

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

/// Some commands have `find_keys` only to name another database or an internal key.
bool has_movable_keys(const CommandInfo& command) {
  return command.find_keys != nullptr && command.name != "move" && command.name != "copy" &&
         !command.name.starts_with("script") && command.group != "pubsub";
}

void write_command_info(const CommandInfo& command, RespWriter& writer) {
  writer.array(10);
  writer.bulk(command.name);
  writer.integer(command.arity);
  std::vector<std::string_view> flags;
  if (command.has(redis::kWrites)) flags.push_back("write");
  if (command.has(redis::kReads)) flags.push_back("readonly");
  if (command.has(redis::kDenyOom)) flags.push_back("denyoom");
  if (command.has(redis::kFast)) flags.push_back("fast");
  if (command.has(redis::kAdmin)) flags.push_back("admin");
  if (command.has(redis::kNotInScripts)) flags.push_back("noscript");
  if (command.has(redis::kBlocking)) flags.push_back("blocking");
  if (has_movable_keys(command)) flags.push_back("movablekeys");
  if (command.has(redis::kNotInMulti)) flags.push_back("no_multi");
  if (command.has(redis::kNoAuth)) flags.push_back("no_auth");
  writer.set(flags.size());
  for (std::string_view flag : flags) writer.simple(flag);
  writer.integer(command.keys.first);
  writer.integer(command.keys.last);
  writer.integer(command.keys.step);
  const auto categories = category_names_of(command);
  writer.set(categories.size());
  for (std::string_view category : categories) {
    writer.simple("@" + std::string(category));
  }
  writer.array(0);  // tips
  writer.array(0);  // key specifications
  const auto subcommands = subcommands_of(command);
  writer.array(subcommands.size());
  for (const CommandInfo* subcommand : subcommands) write_command_info(*subcommand, writer);
}

void write_docs(const CommandInfo& command, RespWriter& writer) {
  const auto subcommands = subcommands_of(command);
  writer.bulk(command.name);
  writer.map(subcommands.empty() ? 3 : 4);
  writer.bulk("summary");
  writer.bulk(command.summary);
  writer.bulk("since");
  writer.bulk(command.since);
  writer.bulk("group");
  writer.bulk(command.group);
  if (subcommands.empty()) return;
  writer.bulk("subcommands");
  writer.map(subcommands.size());
  for (const CommandInfo* subcommand : subcommands) write_docs(*subcommand, writer);
}

/// A command by name, or a subcommand by "container|name".
const CommandInfo* find_any(std::string_view name) {
  const std::size_t bar = name.find('|');
  if (bar == std::string_view::npos) return find_command(name);
  const CommandInfo* container = find_command(name.substr(0, bar));
  return container == nullptr ? nullptr : find_subcommand(*container, name.substr(bar + 1));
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
  const std::string pattern(options.empty() ? std::string_view("*") : options[2]);
  std::vector<std::string_view> names;
  for (const CommandInfo* row : all_commands()) {
    const CommandInfo& command = *row;
    const auto categories = category_names_of(command);
    const bool listed =
        by_category ? std::any_of(categories.begin(), categories.end(),
                                  [&](auto each) { return equals_ignoring_case(each, pattern); })
                    : !by_module && fnmatch(pattern.c_str(), std::string(command.name).c_str(),
                                            FNM_CASEFOLD) == 0;
    if (listed) names.push_back(command.name);
  }
  writer.array(names.size());
  for (std::string_view name : names) writer.bulk(name);
}

/// COMMAND GETKEYS
void write_keys(redis::Arguments arguments, RespWriter& writer) {
  const CommandInfo* const command = find_command(arguments);
  if (command == nullptr) return writer.error("ERR Invalid command specified");
  if (command->keys.first == 0 && !has_movable_keys(*command)) {
    return writer.error("ERR The command has no key arguments");
  }
  if (!command->accepts(arguments.size())) {
    return writer.error("ERR Invalid number of arguments specified for command");
  }
  std::vector<std::string_view> names;
  redis::for_each_key(*command, arguments, [&](const redis::Key& key) {
    // MOVE names one argument in two databases.
    const bool is_repeated = !names.empty() && names.back().data() == key.name.data();
    if (key.space != statemachine::kv::kInternalSpace && !is_repeated) names.push_back(key.name);
  });
  if (names.empty() && command->group != "scripting") {
    return writer.error("ERR Invalid arguments specified for command");
  }
  writer.array(names.size());
  for (const std::string_view name : names) writer.bulk(name);
}

/// What may follow a subcommand's name.
std::string_view operands_of(CommandId id) {
  constexpr std::pair<CommandId, std::string_view> kOperands[] = {
      {CommandId::kClientSetName, " <name>"},
      {CommandId::kClientSetInfo, " (LIB-NAME|LIB-VER) <value>"},
      {CommandId::kClientList, " [TYPE (NORMAL|MASTER|REPLICA|PUBSUB)|ID <client-id> [...]]"},
      {CommandId::kClientNoEvict, " (ON|OFF)"},
      {CommandId::kClientNoTouch, " (ON|OFF)"},
      {CommandId::kClientReply, " (ON|OFF|SKIP)"},
      {CommandId::kCommandDocs, " [<command-name> ...]"},
      {CommandId::kCommandInfo, " [<command-name> ...]"},
      {CommandId::kCommandGetKeys, " <full-command>"},
      {CommandId::kCommandList, " [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]"},
      {CommandId::kConfigGet, " <pattern> [<pattern> ...]"},
      {CommandId::kConfigSet, " <parameter> <value>"},
  };
  for (const auto& [known, operands] : kOperands) {
    if (known == id) return operands;
  }
  return {};
}

}  // namespace

void command_help(std::string_view container, RespWriter& writer) {
  std::vector<std::string> lines = {upper_case(container) +
                                    " <subcommand> [<arg> [value] [opt] ...]. Subcommands are:"};
  for (const CommandInfo* command : subcommands_of(*find_command(container))) {
    lines.push_back(upper_case(command->name.substr(container.size() + 1)) +
                    std::string(command->keys.first == 2 ? " <key>" : operands_of(command->id)));
    lines.push_back("    " + std::string(command->summary));
  }
  writer.array(lines.size());
  for (const std::string& line : lines) writer.simple(line);
}

void command_introspection(const CommandInfo& command, redis::Arguments arguments,
                           RespWriter& writer) {
  const auto named = arguments.subspan(std::min<std::size_t>(arguments.size(), 2));
  switch (command.id) {
    case CommandId::kCommandCount:
      return writer.integer(static_cast<std::int64_t>(count_commands()));
    case CommandId::kCommandGetKeys:
      return write_keys(named, writer);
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
        if (const CommandInfo* each = find_any(name)) found.push_back(each);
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
