#include "tools/cli/cluster/tag_commands.h"

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cinttypes>
#include <cstdio>

#include "node/server/survey/cluster_answers.h"
#include "services/kv/combinations/key_pattern.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/kv_tag.h"
#include "tools/cli/cluster/combined_keys.h"
#include "tools/cli/cluster/server_groups.h"
#include "tools/cli/cluster/tag_rule_client.h"
#include "tools/cli/command_line.h"
#include "tools/cli/commands.h"

namespace annulus::tools {
namespace {

struct TagArguments {
  std::string file;
  TagRule rule;
  std::vector<unsigned> databases;
  bool dry_run = false;
  bool force = false;
};

std::vector<TagRule> with_tag_rules(std::vector<TagRule> rules, const std::vector<TagRule>& added) {
  for (const TagRule& rule : added) {
    auto same = std::ranges::find(rules, rule.name, &TagRule::name);
    if (same == rules.end()) same = rules.insert(same, {rule.name});
    same->databases |= rule.databases;
    for (const std::string& pattern : rule.patterns) {
      if (std::ranges::count(same->patterns, pattern) == 0) same->patterns.push_back(pattern);
    }
  }
  return rules;
}

void print_tag_rule(const TagRule& rule, const TagRuleSize& size) {
  std::string matched;
  for (const std::string& pattern : rule.patterns)
    matched += ", " + statemachine::kv::quote_pattern(pattern);
  for (unsigned database = 0; database < statemachine::kv::kDatabases; ++database) {
    if ((rule.databases & 1U << database) != 0) matched += ", database " + std::to_string(database);
  }
  std::printf("%s: %" PRIu64 " keys, %.1f MiB%s\n", rule.name.c_str(), size.keys,
              static_cast<double>(size.bytes) / (1U << 20U), matched.c_str());
}

Status run_tags_list(const TagArguments& /*arguments*/, const Config& /*config*/,
                     TagRuleClient& client) {
  const auto sizes = client.measure(client.rules());
  if (!sizes) return sizes.error();
  if (sizes->empty()) std::puts("The cluster has no tag rules.");
  for (std::size_t i = 0; i < sizes->size(); ++i) print_tag_rule(client.rules()[i], (*sizes)[i]);
  return {};
}

/// Shows the size of the named rule, which is one of `measured`, and then makes `after` the rules.
Status change_tag_rules(const TagArguments& arguments, TagRuleClient& client,
                        const std::vector<TagRule>& measured, const std::vector<TagRule>& after) {
  const auto sizes = client.measure(measured);
  if (!sizes) return sizes.error();
  const auto rule = std::ranges::find(measured, arguments.rule.name, &TagRule::name);
  const TagRuleSize size = (*sizes)[static_cast<std::size_t>(rule - measured.begin())];
  print_tag_rule(*rule, size);
  if (after == client.rules()) {
    std::puts("The cluster has this rule already.");
    return {};
  }
  std::puts("All commands pause while the replicas search for these keys and move them.");
  std::fflush(stdout);
  if ((size.keys > kLargeTagRule.keys || size.bytes > kLargeTagRule.bytes) && !arguments.force) {
    return Error{
        "this rule is large, so the pause may take seconds. One worker executes all commands on a "
        "rule's keys, a restart loads them as one piece, and no split divides them. Repeat the "
        "command with --force if that is acceptable"};
  }
  if (Status done = arguments.dry_run ? Status() : client.replace(after, arguments.force); !done)
    return done;
  std::puts(arguments.dry_run ? "Nothing was changed." : "The rules are changed.");
  return {};
}

Status run_tags_add(const TagArguments& arguments, const Config& /*config*/,
                    TagRuleClient& client) {
  namespace kv = statemachine::kv;
  TagRule rule = arguments.rule;
  if (rule.name.find('*') != std::string::npos) {
    return Error{"'" + rule.name + "' is a pattern; write a name for the rule before its patterns"};
  }
  for (const unsigned database : arguments.databases) rule.databases |= 1U << database;
  for (std::string& pattern : rule.patterns) {
    if (pattern.ends_with(',')) {
      return Error{"the pattern \"" + pattern +
                   "\" ends with a comma; separate patterns only by spaces, or write \\x2c if the "
                   "keys end with one"};
    }
    pattern = kv::pattern_of_argument(pattern);
    if (kv::hash_tag(kv::as_bytes(pattern)).size() == pattern.size()) continue;
    return Error{"a key with a {tag} is matched by its tag alone; in the pattern " +
                 kv::quote_pattern(pattern) + ", keep only what is between the braces"};
  }
  const std::vector<TagRule> after = with_tag_rules(client.rules(), {rule});
  return change_tag_rules(arguments, client, after, after);
}

/// Fails if there are several groups, and commands have combined keys that only the removed rule
/// keeps together.
Status review_removal(const Config& config, const std::vector<TagRule>& before,
                      const std::vector<TagRule>& after) {
  const std::optional<MemberList> members = ask_cluster(config).members;
  if (members && !has_several_groups(config, *members)) return {};
  const auto apart_already = find_combined_keys(config, before);
  if (!apart_already) return apart_already.error();
  auto found = find_combined_keys(config, after);
  if (!found) return found.error();
  std::erase_if(found.value().lines, [&apart_already](const CombinedLine& line) {
    return std::ranges::any_of(apart_already->lines, [&line](const CombinedLine& other) {
      return other.rule.patterns == line.rule.patterns;
    });
  });
  std::printf("%s", combined_keys_text(*found).c_str());
  std::fflush(stdout);
  if (found->is_safe()) return {};
  return Error{
      "these commands could fail with CROSSSLOT without the rule. Repeat the command with "
      "--force if that is acceptable"};
}

Status run_tags_remove(const TagArguments& arguments, const Config& config, TagRuleClient& client) {
  const std::string& name = arguments.rule.name;
  std::vector<TagRule> after = client.rules();
  if (std::erase_if(after, [&name](const TagRule& rule) { return rule.name == name; }) == 0) {
    return Error{"the cluster has no tag rule '" + name + "'; see `" + program_name() +
                 " cluster tags list`"};
  }
  if (!arguments.force) {
    if (Status safe = review_removal(config, client.rules(), after); !safe) return safe;
  }
  return change_tag_rules(arguments, client, client.rules(), after);
}

}  // namespace

Result<std::vector<TagRule>> list_tag_rules(const Config& config) {
  TagRuleClient client;
  if (Status opened = client.open(config); !opened) return opened.error();
  return client.rules();
}

Result<std::vector<TagRuleSize>> size_tag_rules(const Config& config,
                                                const std::vector<TagRule>& rules) {
  TagRuleClient client;
  if (Status opened = client.open(config); !opened) return opened.error();
  return client.measure(rules);
}

Status add_tag_rules(const Config& config, const std::vector<TagRule>& rules, bool is_forced) {
  TagRuleClient client;
  if (Status opened = client.open(config); !opened) return opened;
  return client.replace(with_tag_rules(client.rules(), rules), is_forced);
}

void add_tags_command(CLI::App& cluster, int& status) {
  const auto arguments = std::make_shared<TagArguments>();
  CLI::App* const tags =
      cluster.add_subcommand("tags", "List or change the rules that keep keys in one group");
  tags->require_subcommand(1);
  const auto subcommand = [&](const char* name, const char* text, auto run) {
    CLI::App* const command = tags->add_subcommand(name, text);
    add_config_option(*command, arguments->file);
    command->callback([arguments, run, &status] {
      const Result<Config> config = load_config(arguments->file, ServiceNames::kAny);
      TagRuleClient client;
      const Status opened = config ? client.open(*config) : config.error();
      status = exit_status(opened ? run(*arguments, *config, client) : opened);
    });
    return command;
  };
  subcommand("list", "Show each tag rule with its size", run_tags_list);
  CLI::App* const add = subcommand("add", "Add a tag rule, or extend one", run_tags_add);
  for (CLI::App* const command :
       {add, subcommand("remove", "Remove a tag rule", run_tags_remove)}) {
    command->add_option("name", arguments->rule.name, "The name of the rule")->required();
    command->add_flag("--dry-run", arguments->dry_run, "Only show the size of the rule");
    command->add_flag("--force", arguments->force,
                      "Accept a long pause, or that combined keys are separated");
  }
  add->add_option("patterns", arguments->rule.patterns,
                  "Key names, in which * matches anything and \\xNN is a byte");
  add->add_option("--database", arguments->databases, "Include all keys of this database")
      ->allow_extra_args(false)
      ->check(CLI::Range(0, statemachine::kv::kDatabases - 1));
}

}  // namespace annulus::tools
