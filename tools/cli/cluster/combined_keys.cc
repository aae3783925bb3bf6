#include "tools/cli/cluster/combined_keys.h"

#include <algorithm>
#include <map>
#include <optional>

#include "consensus/wire/paged_report.h"
#include "node/config/program_name.h"
#include "node/server/survey/cluster_answers.h"
#include "node/services.h"
#include "services/redis/combinations/key_pattern.h"
#include "tools/cli/cluster/replica_reports.h"
#include "tools/cli/cluster/rule_proposals.h"

namespace annulus::tools {
namespace {

using statemachine::kv::CombinationRecord;
using statemachine::kv::TagRule;

/// Returns the records of the members that give one, by their addresses.
Result<std::map<std::string, CombinationRecord>> fetch_records(const Config& config,
                                                               const ClusterAnswers& answers) {
  std::vector<dataplane::Endpoint> asked;
  for (const ListedReplica& member : answers.members->replicas) {
    const std::string& address = member.address;
    const auto node = std::ranges::find(answers.nodes, address, &NodeAnswer::address);
    const auto endpoint = dataplane::parse_endpoint(address);
    if (endpoint && node != answers.nodes.end() && node->told.supports &&
        node->told.supports->newest.level() >= consensus::kPagedReportLevel) {
      asked.push_back(*endpoint);
    }
  }
  const auto texts = fetch_replica_reports(config, asked);
  if (!texts) return texts.error();
  std::map<std::string, CombinationRecord> records;
  for (std::size_t i = 0; i < asked.size(); ++i) {
    if (auto record = CombinationRecord::decode((*texts)[i])) {
      records[dataplane::to_string(asked[i])] = std::move(*record);
    }
  }
  return records;
}

std::string period_text(std::uint64_t seconds) {
  if (seconds < 120) return std::to_string(seconds) + " s";
  if (seconds < 7'200) return std::to_string(seconds / 60) + " minutes";
  if (seconds < 172'800) return std::to_string(seconds / 3'600) + " hours";
  return std::to_string(seconds / 86'400) + " days";
}

std::string times_text(std::uint64_t count) {
  std::string text = std::to_string(count);
  for (std::size_t end = text.size(); end > 3; end -= 3) text.insert(end - 3, ",");
  return count == 1 ? "once" : text + " times";
}

std::string combined_line_text(const CombinedLine& line) {
  constexpr std::size_t kCommandColumn = 36;
  constexpr std::size_t kCountColumn = 47;
  std::string text = line.rule.patterns.empty() ? "  any key (no rule can help)" : " ";
  for (const std::string& pattern : line.rule.patterns) {
    text.append(" ").append(statemachine::kv::escape_pattern(pattern));
  }
  if (!line.application.empty()) text += " (" + line.application + ")";
  text.resize(std::max(text.size() + 2, kCommandColumn), ' ');
  text += line.command;
  text.resize(std::max(text.size() + 2, kCountColumn), ' ');
  return text + times_text(line.count) + ", last " + period_text(line.age_s) + " ago\n";
}

}  // namespace

bool CombinedKeys::do_rules_suffice() const {
  return !has_overflowed && std::ranges::none_of(lines, [](const CombinedLine& line) {
    return line.rule.patterns.empty();
  });
}

std::vector<TagRule> CombinedKeys::proposed_rules() const {
  std::vector<TagRule> rules;
  for (const CombinedLine& line : lines) {
    const std::vector<std::string>& patterns = line.rule.patterns;
    if (patterns.empty()) continue;
    auto rule = std::ranges::find(rules, line.rule.name, &TagRule::name);
    if (rule == rules.end()) rule = rules.insert(rule, TagRule{line.rule.name});
    rule->patterns.insert(rule->patterns.end(), patterns.begin(), patterns.end());
  }
  return rules;
}

Result<CombinedKeys> find_combined_keys(const Config& config, const std::vector<TagRule>& rules) {
  const auto existing = statemachine::kv::TagRules::make(rules);
  if (!existing) return existing.error();
  CombinedKeys found;
  // A file that lists no services runs all that the program offers.
  const auto& services = config.cluster.services;
  if (services.empty() ? std::ranges::count(service_names(), "kv") == 0
                       : service_id(services, "kv") == 0)
    return found;
  const std::string unknown = "cannot tell which keys commands have combined, because ";
  const std::string advice = "; see `" + program_name() + " cluster status`";
  const ClusterAnswers answers = ask_cluster(config);
  if (!answers.members) return Error{unknown + "no acceptor answers" + advice};
  const auto records = fetch_records(config, answers);
  if (!records) return records.error();
  std::optional<CombinationRecord> all;
  std::uint64_t held = 0;
  std::uint64_t recorded = 0;
  for (const ListedReplica& member : answers.members->replicas) {
    const std::string& address = member.address;
    const std::uint64_t partitions = raw(member.partitions);
    held |= partitions;
    if (const auto record = records->find(address); record != records->end()) {
      recorded |= partitions;
      if (!all) all = record->second;
      all->merge(record->second, static_cast<std::int64_t>(all->now_s() - record->second.now_s()));
      continue;
    }
    const auto node = std::ranges::find(answers.nodes, address, &NodeAnswer::address);
    const bool has_name = node != answers.nodes.end() && node->name != "-";
    found.silent_replicas.push_back(has_name ? node->name : address);
  }
  if (!all || recorded != held) {
    return Error{unknown + "all replicas of a group are down or run an earlier release" + advice};
  }
  found.lines = propose_rules(*all, *existing);
  found.reach_s = all->reach_s();
  found.has_overflowed = all->has_overflowed();
  return found;
}

std::string combined_keys_text(const CombinedKeys& found) {
  std::string text =
      found.lines.empty()
          ? "No recorded command has combined keys that would be in different groups.\n"
          : "Commands have combined keys that would be in different groups:\n";
  for (const CombinedLine& line : found.lines) text += combined_line_text(line);
  text += "The replicas' records reach back " + period_text(found.reach_s) + ".\n";
  if (found.has_overflowed) {
    text += "They have overflowed, so further keys were combined whose names share no prefix.\n";
  }
  for (const std::string& name : found.silent_replicas) {
    text += name + " gave no record, so the reads that it has executed are missing.\n";
  }
  return text;
}

}  // namespace annulus::tools
