// `annulus cluster tags`, and the calls by which other commands read and change the tag rules of a
// running cluster. They block, and print nothing.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "node/config.h"
#include "services/kv/tag_rules.h"

namespace CLI {
class App;
}  // namespace CLI

namespace annulus::tools {

using statemachine::kv::TagRule;

struct TagRuleSize {
  std::uint64_t keys = 0;
  std::uint64_t bytes = 0;
};

/// Moving more than this pauses the cluster for long enough that proxies may refuse commands.
constexpr TagRuleSize kLargeTagRule{.keys = 500'000, .bytes = std::uint64_t{512} << 20U};

Result<std::vector<TagRule>> list_tag_rules(const Config& config);
/// The size of each of these rules, which need not be in force. A key counts for its first rule.
Result<std::vector<TagRuleSize>> size_tag_rules(const Config& config,
                                                const std::vector<TagRule>& rules);
/// Adds all rules in one step. A rule whose name exists is extended, so a repetition changes
/// nothing and succeeds.
Status add_tag_rules(const Config& config, const std::vector<TagRule>& rules, bool is_forced);

void add_tags_command(CLI::App& cluster, int& status);

}  // namespace annulus::tools
