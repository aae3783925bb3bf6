#include "tools/cli/cluster/combined_keys.h"

#include <algorithm>
#include <cctype>
#include <map>
#include <optional>

#include "consensus/wire/paged_report.h"
#include "node/config/program_name.h"
#include "node/server/combination_keeper.h"
#include "node/server/survey/cluster_answers.h"
#include "node/services.h"
#include "services/kv/combinations/key_pattern.h"
#include "tools/cli/cluster/replica_reports.h"
#include "tools/cli/cluster/rule_proposals.h"

namespace annulus::tools {
namespace {

using statemachine::kv::CombinationRecord;
using statemachine::kv::TagRule;

/// The text of each replica's CombinationKeeper, by the replica's address.
using ReportsByAddress = std::map<std::string, std::string>;

Result<ReportsByAddress> fetch_records(const Config& config, const ClusterAnswers& answers) {
  std::vector<dataplane::Endpoint> asked;
  for (const ListedReplica& member : answers.members->replicas) {
    const std::string& address = member.address;
    const auto node = std::ranges::find(answers.nodes, address, &NodeAnswer::address);
    const auto endpoint = dataplane::parse_endpoint(address);
    if (endpoint && node != answers.nodes.end() && node->told.supports) {
      asked.push_back(*endpoint);
    }
  }
  const auto texts = fetch_replica_reports(config, asked);
  if (!texts) return texts.error();
  ReportsByAddress reports;
  for (std::size_t i = 0; i < asked.size(); ++i)
    reports[dataplane::to_string(asked[i])] = (*texts)[i];
  return reports;
}

/// Merges the members' records of one service, and adds those that have none to `silent`. Returns
/// nothing if a whole group has none.
std::optional<CombinationRecord> merge_records(const std::string& service,
                                               const ClusterAnswers& answers,
                                               const ReportsByAddress& reports,
                                               std::vector<std::string>& silent) {
  std::optional<CombinationRecord> all;
  std::uint64_t held = 0;
  std::uint64_t recorded = 0;
  for (const ListedReplica& member : answers.members->replicas) {
    held |= raw(member.partitions);
    const auto report = reports.find(member.address);
    const auto record = report == reports.end()
                            ? std::nullopt
                            : CombinationRecord::decode(record_of_service(report->second, service));
    if (record) {
      recorded |= raw(member.partitions);
      if (!all) all = record;
      all->merge(*record, static_cast<std::int64_t>(all->now_s() - record->now_s()));
      continue;
    }
    const auto node = std::ranges::find(answers.nodes, member.address, &NodeAnswer::address);
    const bool has_name = node != answers.nodes.end() && node->name != "-";
    const std::string& name = has_name ? node->name : member.address;
    if (std::ranges::count(silent, name) == 0) silent.push_back(name);
  }
  return recorded == held ? all : std::nullopt;
}

/// The services whose commands a split may break, which includes any that this program lacks.
std::vector<std::string> services_to_check(const ClusterConfig& cluster) {
  // A file that lists no services runs all that the program offers.
  std::vector<std::string> names;
  if (cluster.services.empty()) names = service_names();
  for (const ServiceConfig& service : cluster.services) names.push_back(service.name);
  std::erase_if(names, [](const std::string& name) {
    const ServiceMaker* const maker = find_service(name);
    return maker != nullptr && !maker->splits_online;
  });
  return names;
}

/// The operator can paste the result into `cluster tags add`.
std::string pattern_text(const std::string& pattern) {
  const bool is_plain = !pattern.starts_with('-') && std::ranges::all_of(pattern, [](char c) {
    return std::isalnum(static_cast<unsigned char>(c)) != 0 ||
           std::string_view("*:._-/@").find(c) != std::string_view::npos;
  });
  return is_plain ? pattern : statemachine::kv::quote_pattern(pattern);
}

CombinedLine line_of_entities(const std::string& service, const CombinationRecord& record) {
  constexpr std::size_t kShownPatternsMax = 6;
  CombinedLine line{{}, "", "", 0, UINT64_MAX, "entities of the service '" + service + "':"};
  std::size_t patterns = 0;
  for (const auto& [pattern, use] : record.uses()) {
    if (++patterns <= kShownPatternsMax) line.entities.append(" ").append(pattern_text(pattern));
    line.command = use.command;
    line.count = std::max(line.count, use.count);
    line.age_s = std::min(line.age_s, record.age_of(use.last_s));
  }
  if (patterns > kShownPatternsMax) line.entities += " and more";
  return line;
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
  if (!line.entities.empty()) text = "  " + line.entities + " (only a common {tag} can help)";
  for (const std::string& pattern : line.rule.patterns) {
    text.append(" ").append(pattern_text(pattern));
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

Result<CombinedKeys> find_combined_keys(const Config& config, const std::vector<TagRule>& rules,
                                        const MeasureRules& measure) {
  const auto existing = statemachine::kv::TagRules::make(rules);
  if (!existing) return existing.error();
  CombinedKeys found;
  const std::vector<std::string> services = services_to_check(config.cluster);
  if (services.empty()) return found;
  const std::string unknown = "cannot tell which keys commands have combined, because ";
  const std::string advice = "; see `" + program_name() + " cluster status`";
  const ClusterAnswers answers = ask_cluster(config);
  if (!answers.members) return Error{unknown + "no acceptor answers" + advice};
  const auto reports = fetch_records(config, answers);
  if (!reports) return reports.error();
  std::vector<CombinedLine> of_entities;
  std::optional<std::uint64_t> reach_s;
  for (const std::string& service : services) {
    std::vector<std::string> silent = found.silent_replicas;
    const auto record = merge_records(service, answers, *reports, silent);
    if (!record && service == "kv") {
      return Error{unknown + "all replicas of a group are down" + advice};
    }
    if (!record) {
      found.unchecked_services.push_back(service);
      continue;
    }
    found.silent_replicas = silent;
    reach_s = std::min(reach_s.value_or(UINT64_MAX), record->reach_s());
    if (service == "kv") {
      found.has_overflowed = record->has_overflowed();
      if (!measure) {
        found.lines = propose_rules(*record, *existing);
      } else if (Status proposed = propose_families(*record, *existing, measure, found);
                 !proposed) {
        return proposed.error();
      }
    } else if (!record->uses().empty()) {
      of_entities.push_back(line_of_entities(service, *record));
    }
  }
  found.lines.insert(found.lines.end(), of_entities.begin(), of_entities.end());
  found.reach_s = reach_s.value_or(0);
  return found;
}

std::string large_families_text(const CombinedKeys& found) {
  std::string text;
  for (const auto& [family, size] : found.too_large) {
    text += "The family " + pattern_text(family) + " is too large to keep together, with " +
            std::to_string(size.keys) + " more keys of " + std::to_string(size.bytes >> 20U) +
            " MiB. The rules cover only a part of it, so commands that combine its other keys may "
            "fail with CROSSSLOT. Add patterns for those with `" +
            program_name() + " cluster tags add`.\n";
  }
  return text;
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
  for (const std::string& name : found.unchecked_services) {
    text += "The service '" + name + "' was not checked, because its replicas gave no record.\n";
  }
  return text + large_families_text(found);
}

}  // namespace annulus::tools
