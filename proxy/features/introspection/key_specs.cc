#include "proxy/features/introspection/key_specs.h"

#include <algorithm>
#include <initializer_list>
#include <utility>
#include <vector>

#include "proxy/features/introspection/command_syntax.h"
#include "proxy/features/introspection/syntax_tree.h"
#include "services/kv/kv_key_space.h"
#include "services/redis/acl/permissions.h"

namespace annulus::proxy {
namespace {

struct KeySpec {
  enum class Kind : std::uint8_t { kRange, kCounted, kAfterStreams, kUnknown };

  Kind kind = Kind::kRange;
  int index = 0;  // of the argument at which the search begins
  int last = 0;   // relative to the first key, or to the end if it is negative
  int step = 1;
};

std::size_t count_key_nodes(const SyntaxNode& node) {
  std::size_t count = node.type == "key" ? 1 : 0;
  for (const SyntaxNode& child : node.children) count += count_key_nodes(child);
  return count;
}

std::vector<KeySpec> key_specs_of(const CommandInfo& command) {
  const redis::KeyRange range = reported_key_range(command);
  if (range.first != command.keys.first) return {{.index = 1, .last = range.last < 0 ? -1 : 0}};
  std::vector<KeySpec> specs;
  int index = command.is_subcommand() ? 2 : 1;
  bool follows_count = false;
  for (const SyntaxNode& node : parse_syntax(syntax_of(command))) {
    const int width = node.type == "block" ? static_cast<int>(node.children.size()) : 1;
    KeySpec spec{.index = index, .last = node.is_repeated ? range.last : 0, .step = width};
    if (follows_count) {
      spec = {.kind = KeySpec::Kind::kCounted, .index = index - 1, .step = width};
    } else if (node.token == "STREAMS") {
      spec = {.kind = KeySpec::Kind::kAfterStreams, .index = index, .last = -1};
    } else if (node.is_optional && !node.is_repeated) {
      spec.kind = KeySpec::Kind::kUnknown;
    }
    specs.insert(specs.end(), count_key_nodes(node), spec);
    follows_count = node.name == "numkeys";
    if (!node.is_optional) index += width + (node.token.empty() ? 0 : 1);
  }
  return specs;
}

/// Every change is an "update", because rights do not tell insertions from deletions.
std::vector<std::string_view> key_flags_for(redis::KeyRights rights) {
  const bool writes = (rights & redis::kWriteRight) != 0;
  std::vector<std::string_view> flags{writes ? "RW" : "RO"};
  if ((rights & redis::kReadRight) != 0) flags.emplace_back("access");
  if (writes) flags.emplace_back("update");
  return flags;
}

std::vector<std::string_view> key_flags_of(const CommandInfo& command, bool is_first_key) {
  if (command.group == "pubsub") return {"not_key"};
  if (command.key_rights != nullptr) return {"RW", "access", "update", "variable_flags"};
  return key_flags_for(redis::acl::rights_for(command, {}, is_first_key));
}

void write_key_flags(const std::vector<std::string_view>& flags, RespWriter& writer) {
  writer.set(flags.size());
  for (const std::string_view flag : flags) writer.simple(flag);
}

void write_search_step(std::string_view name, std::string_view type,
                       std::initializer_list<std::pair<std::string_view, int>> numbers,
                       RespWriter& writer) {
  writer.bulk(name);
  writer.map(2);
  writer.bulk("type");
  writer.bulk(type);
  writer.bulk("spec");
  writer.map(numbers.size() + (type == "keyword" ? 1 : 0));
  if (type == "keyword") {
    writer.bulk("keyword");
    writer.bulk("STREAMS");
  }
  for (const auto& [field, number] : numbers) {
    writer.bulk(field);
    writer.integer(number);
  }
}

void write_key_search(const KeySpec& spec, RespWriter& writer) {
  if (spec.kind == KeySpec::Kind::kUnknown) {
    write_search_step("begin_search", "unknown", {}, writer);
    return write_search_step("find_keys", "unknown", {}, writer);
  }
  const bool has_ids = spec.kind == KeySpec::Kind::kAfterStreams;
  write_search_step("begin_search", has_ids ? "keyword" : "index",
                    {{has_ids ? "startfrom" : "index", spec.index}}, writer);
  if (spec.kind == KeySpec::Kind::kCounted) {
    return write_search_step("find_keys", "keynum",
                             {{"keynumidx", 0}, {"firstkey", 1}, {"keystep", spec.step}}, writer);
  }
  write_search_step("find_keys", "range",
                    {{"lastkey", spec.last}, {"keystep", spec.step}, {"limit", has_ids ? 2 : 0}},
                    writer);
}

}  // namespace

redis::KeyRange reported_key_range(const CommandInfo& command) {
  if (command.name == "spublish") return redis::kFirstKey;
  if (command.name == "ssubscribe" || command.name == "sunsubscribe") return redis::kOnlyKeys;
  return command.keys;
}

bool has_movable_keys(const CommandInfo& command) {
  return command.needs_any_key != nullptr ||
         std::ranges::any_of(key_specs_of(command), [](const KeySpec& spec) {
           return spec.kind != KeySpec::Kind::kRange;
         });
}

void write_key_specs(const CommandInfo& command, RespWriter& writer) {
  const std::vector<KeySpec> specs = key_specs_of(command);
  writer.array(specs.size());
  for (const KeySpec& spec : specs) {
    writer.map(3);
    writer.bulk("flags");
    write_key_flags(key_flags_of(command, &spec == specs.data()), writer);
    write_key_search(spec, writer);
  }
}

void write_keys_of(redis::Arguments arguments, bool with_flags, RespWriter& writer) {
  const CommandInfo* const command = find_command(arguments);
  if (command == nullptr || command->has(redis::kInternal)) {
    return writer.error("ERR Invalid command specified");
  }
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
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (with_flags) writer.array(2);
    writer.bulk(names[i]);
    if (!with_flags) continue;
    write_key_flags(key_flags_for(redis::acl::rights_for(*command, arguments, i == 0)), writer);
  }
}

}  // namespace annulus::proxy
