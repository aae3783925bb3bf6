#include "tools/cli/cluster/rule_proposals.h"

#include <algorithm>
#include <cctype>
#include <map>
#include <optional>
#include <span>

#include "services/kv/combinations/key_pattern.h"
#include "services/kv/kv_key_space.h"
#include "statemachine/batch/tagged_service.h"

namespace annulus::tools {
namespace {

using statemachine::kv::CombinationRecord;
using statemachine::kv::TagRules;
using Patterns = std::vector<std::string>;

/// A line with more patterns has similar ones replaced by their prefix.
constexpr std::size_t kPatternsPerLine = 8;
/// Further families share one rule, since the number of rules is limited.
constexpr std::size_t kUnrecognizedLinesMax = 12;

/// Families may add half of all data to the first group, and this much in any case.
constexpr std::uint64_t kSmallFamiliesBytes = 4U << 20U;

struct KnownQueue {
  std::string application;
  Patterns patterns;
};

std::optional<KnownQueue> recognize_queue(const std::string& pattern, const std::string& command) {
  // Celery has a list for each priority of a queue. It combines a queue with the two keys of
  // unacknowledged jobs only when it requeues one, and waits for replies only in remote control.
  const std::string priority = "\x06\x16";
  if (const std::size_t end = pattern.find(priority); end != std::string::npos && end != 0) {
    const std::string queue = pattern.substr(0, end);
    Patterns patterns{"unacked", "unacked_index", "*.reply.celery.pidbox*", queue + priority + "*"};
    if (queue != statemachine::kv::kEveryKey) patterns.push_back(queue);
    return KnownQueue{"Celery", patterns};
  }
  // Sidekiq's keys may have a namespace.
  const std::size_t queue = (":" + pattern).find(":queue:");
  if (queue != std::string::npos && command == "BRPOP") {
    return KnownQueue{"Sidekiq", {pattern.substr(0, queue) + "queue:*"}};
  }
  // BullMQ's keys are PREFIX:QUEUE:PART, and a flow combines any queues with one prefix.
  if (pattern.starts_with("bull:")) return KnownQueue{"BullMQ", {"bull:*"}};
  if (pattern.ends_with(":stalled-check") && std::ranges::count(pattern, ':') >= 2) {
    const std::size_t end = pattern.rfind(':', pattern.rfind(':') - 1);
    return KnownQueue{"BullMQ", {pattern.substr(0, end) + ":*"}};
  }
  return std::nullopt;
}

/// Only a star of a rule matches a star in `pattern`, so that rule has all keys of the pattern.
bool do_rules_cover(const TagRules& rules, const std::string& pattern, std::uint16_t databases) {
  for (std::uint8_t database = 0; database < statemachine::kv::kDatabases; ++database) {
    if ((databases >> database & 1U) != 0 && !rules.find(database, pattern)) return false;
  }
  return databases != 0;
}

bool does_pattern_cover(const std::string& wide, const std::string& narrow) {
  const Result<TagRules> rules = TagRules::make({{"wide", {wide}}});
  return rules && rules->find(0, narrow);
}

bool does_any_cover(const Patterns& patterns, const std::string& narrow) {
  return std::ranges::any_of(patterns,
                             [&](const auto& each) { return does_pattern_cover(each, narrow); });
}

/// The patterns stay sorted, and none covers another.
void add_pattern(Patterns& patterns, const std::string& pattern) {
  if (does_any_cover(patterns, pattern)) return;
  std::erase_if(patterns, [&](const auto& each) { return does_pattern_cover(pattern, each); });
  patterns.insert(std::ranges::lower_bound(patterns, pattern), pattern);
}

void shorten_patterns(Patterns& patterns, const FamilySizes* too_large) {
  for (std::size_t left = patterns.size(); left != 0 && patterns.size() > kPatternsPerLine;
       --left) {
    const std::string prefix = statemachine::kv::longest_shared_prefix(patterns, 3);
    if (prefix.empty() || (too_large != nullptr && too_large->contains(prefix + "*"))) return;
    add_pattern(patterns, prefix + "*");
  }
}

void add_to_line(CombinedLine& line, const CombinedLine& more) {
  line.age_s = line.count == 0 ? more.age_s : std::min(line.age_s, more.age_s);
  if (more.count > line.count) line.command = more.command;
  line.count = std::max(line.count, more.count);
  for (const std::string& pattern : more.rule.patterns) add_pattern(line.rule.patterns, pattern);
}

/// Returns the first word of the text, in lower case.
std::string rule_name_for(const std::string& text) {
  constexpr std::size_t kNameBytesMax = 32;
  std::string name;
  for (const char c : text.substr(0, kNameBytesMax)) {
    const bool is_in_word = std::isalnum(static_cast<unsigned char>(c)) != 0;
    if (!is_in_word && !name.empty()) break;
    if (is_in_word) name += static_cast<char>(std::tolower(c));
  }
  return name.empty() ? "keys" : name;
}

void sort_by_count(std::vector<CombinedLine>& lines) {
  std::ranges::stable_sort(lines, std::greater{}, &CombinedLine::count);
}

/// Families whose patterns begin with the same word share a rule, which has that name.
std::vector<CombinedLine> name_families(const std::map<std::uint64_t, CombinedLine>& families,
                                        const FamilySizes* too_large) {
  std::vector<CombinedLine> sorted;
  for (const auto& family : families) sorted.push_back(family.second);
  sort_by_count(sorted);
  std::map<std::string, CombinedLine> named;
  for (const CombinedLine& family : sorted) {
    const std::string name = rule_name_for(family.rule.patterns.front());
    const bool has_room = named.size() < kUnrecognizedLinesMax || named.contains(name);
    add_to_line(named[has_room ? name : "others"], family);
  }
  std::vector<CombinedLine> lines;
  for (auto& [name, line] : named) {
    line.rule.name = name;
    shorten_patterns(line.rule.patterns, too_large);
    lines.push_back(std::move(line));
  }
  return lines;
}

std::string widen_pattern(const std::string& pattern, const FamilySizes* too_large) {
  for (const std::string& family : statemachine::kv::families_of_pattern(pattern)) {
    if (too_large != nullptr && !too_large->contains(family)) return family;
  }
  return pattern;
}

Patterns patterns_of_lines(const std::vector<CombinedLine>& lines) {
  Patterns all;
  for (const CombinedLine& line : lines) {
    for (const std::string& pattern : line.rule.patterns) add_pattern(all, pattern);
  }
  return all;
}

/// Adds to `sizes` what each family has beyond the keys of `kept`. Returns the bytes of all keys.
Result<std::uint64_t> measure_families(std::span<const std::string> families, const TagRule& kept,
                                       const MeasureRules& measure, FamilySizes& sizes) {
  // So many of the longest patterns fit into the half of the rules' bytes that `kept` leaves.
  constexpr std::size_t kFamiliesAtOnce = 16;
  std::uint64_t all_bytes = 0;
  while (!families.empty()) {
    const std::size_t count = std::min(families.size(), kFamiliesAtOnce);
    std::vector<TagRule> rules{kept};
    for (std::size_t i = 0; i < count; ++i) rules.push_back({std::to_string(i), {families[i]}});
    rules.push_back({"rest", {"*"}});
    const auto measured = measure(rules);
    if (!measured) return measured.error();
    all_bytes = 0;
    for (const TagRuleSize& size : *measured) all_bytes += size.bytes;
    for (std::size_t i = 0; i < count; ++i) sizes[families[i]] = (*measured)[1 + i];
    families = families.subspan(count);
  }
  return all_bytes;
}

/// Returns a rule for the keys that stay in the first group anyway. It has only as many patterns as
/// fit into half of the rules' bytes, so a family may seem larger than it is.
TagRule rule_of_kept_keys(Patterns patterns, const TagRules& existing) {
  TagRule kept{"kept"};
  for (const TagRule& rule : existing.rules()) {
    kept.databases |= rule.databases;
    patterns.insert(patterns.end(), rule.patterns.begin(), rule.patterns.end());
  }
  std::size_t bytes = 0;
  for (const std::string& pattern : patterns) {
    bytes += 1 + pattern.size();
    if (bytes <= statemachine::kTagRuleBytesMax / 2) kept.patterns.push_back(pattern);
  }
  return kept;
}

}  // namespace

std::vector<CombinedLine> propose_rules(const CombinationRecord& record, const TagRules& existing,
                                        const FamilySizes* too_large) {
  const auto line_of = [&record](Patterns patterns, const CombinationRecord::Use& use) {
    return CombinedLine{
        {"", std::move(patterns)}, "", use.command, use.count, record.age_of(use.last_s)};
  };
  std::map<std::string, CombinedLine> queues;
  Patterns of_queues;
  for (const auto& [pattern, use] : record.uses()) {
    const std::optional<KnownQueue> queue = recognize_queue(pattern, use.command);
    for (const std::string& needed : queue ? queue->patterns : Patterns{}) {
      if (do_rules_cover(existing, needed, use.databases)) continue;
      // Other applications name their queues as Sidekiq does, and have more keys beside them.
      const std::string wide =
          queue->application == "Sidekiq" ? widen_pattern(needed, too_large) : needed;
      add_to_line(queues[queue->application], line_of({wide}, use));
      add_pattern(of_queues, wide);
    }
  }
  std::vector<CombinedLine> lines;
  for (auto& [application, line] : queues) {
    line.application = application;
    line.rule.name = rule_name_for(application);
    lines.push_back(std::move(line));
  }
  std::map<std::uint64_t, CombinedLine> families;
  for (const auto& [pattern, use] : record.uses()) {
    if (pattern == statemachine::kv::kEveryKey || pattern.empty()) {
      lines.push_back(line_of({}, use));
    } else if (!do_rules_cover(existing, pattern, use.databases) &&
               !does_any_cover(of_queues, pattern)) {
      add_to_line(families[use.family], line_of({widen_pattern(pattern, too_large)}, use));
    }
  }
  for (CombinedLine& line : name_families(families, too_large)) lines.push_back(std::move(line));
  sort_by_count(lines);
  return lines;
}

/// Each round replaces the families that are too large by the next narrower ones.
Status propose_families(const CombinationRecord& record, const TagRules& existing,
                        const MeasureRules& measure, CombinedKeys& found) {
  const Patterns recorded = patterns_of_lines(propose_rules(record, existing));
  const TagRule kept = rule_of_kept_keys(recorded, existing);
  for (bool has_narrowed = true; has_narrowed;) {
    found.lines = propose_rules(record, existing, &found.too_large);
    Patterns families = patterns_of_lines(found.lines);
    std::erase_if(families, [&](const auto& each) { return does_any_cover(recorded, each); });
    FamilySizes sizes;
    const auto all_bytes = measure_families(families, kept, measure, sizes);
    if (!all_bytes) return all_bytes.error();
    std::ranges::sort(families, {}, [&sizes](const auto& each) { return sizes[each].bytes; });
    TagRuleSize room{kLargeTagRule.keys,
                     std::clamp(*all_bytes / 2, kSmallFamiliesBytes, kLargeTagRule.bytes)};
    has_narrowed = false;
    for (const std::string& family : families) {
      const TagRuleSize size = sizes[family];
      if (size.keys <= room.keys && size.bytes <= room.bytes) {
        room = {room.keys - size.keys, room.bytes - size.bytes};
      } else {
        has_narrowed |= found.too_large.emplace(family, size).second;
      }
    }
  }
  return {};
}

}  // namespace annulus::tools
