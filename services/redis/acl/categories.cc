#include "services/redis/acl/categories.h"

#include "services/redis/command_id.h"

namespace annulus::statemachine::kv::redis::acl {
namespace {

consteval CategoryMask category(std::string_view name) { return find_category(name); }

/// Returns the categories that say what a command is about.
CategoryMask subjects_of(const CommandInfo& command) {
  const std::string_view group = command.group;
  if (command.name.starts_with("command")) return category("connection");
  if (command.is_container() || command.name == "pubsub|help") return 0;
  if (group == "transactions") return category("transaction");
  if (group == "cluster" || command.id == CommandId::kWait) return category("connection");
  if (group == "sorted-set") return category("sortedset");
  if (command.name.starts_with("sort")) {
    return category("list") | category("set") | category("sortedset");
  }
  const bool is_about_keys = group == "server" && (command.has(kAnyKey) || command.has(kWrites));
  return group == "generic" || is_about_keys ? category("keyspace") : find_category(group);
}

}  // namespace

CategoryMask categories_of(const CommandInfo& command) {
  CategoryMask categories = subjects_of(command);
  // Redis judges a script by the commands that it calls, and a message is not a key.
  const bool changes_functions = command.name.starts_with("function|") && command.has(kWrites);
  if ((command.group != "scripting" || changes_functions) && command.group != "pubsub") {
    if (command.has(kReads)) categories |= category("read");
    if (command.has(kWrites)) categories |= category("write");
  }
  if (command.has(kAdmin)) categories |= category("admin");
  if (command.has(kAdmin) || command.has(kDangerous)) categories |= category("dangerous");
  if (command.has(kBlocking)) categories |= category("blocking");
  return categories | (command.has(kFast) ? category("fast") : category("slow"));
}

}  // namespace annulus::statemachine::kv::redis::acl
