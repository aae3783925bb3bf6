#include "tools/cli/cluster/rule_proposals.h"

#include <algorithm>
#include <cctype>
#include <map>
#include <optional>

#include "services/kv/kv_key_space.h"
#include "services/redis/combinations/key_pattern.h"

namespace annulus::tools {
namespace {

using statemachine::kv::CombinationRecord;
using statemachine::kv::TagRules;
using Patterns = std::vector<std::string>;

/// A line with more patterns has similar ones replaced by their prefix.
constexpr std::size_t kPatternsPerLine = 8;
/// Further families share one rule, since the number of rules is limited.
constexpr std::size_t kUnrecognizedLinesMax = 12;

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

void shorten_patterns(Patterns& patterns) {
  for (std::size_t left = patterns.size(); left != 0 && patterns.size() > kPatternsPerLine;
       --left) {
    const std::string prefix = statemachine::kv::longest_shared_prefix(patterns, 3);
    if (prefix.empty()) return;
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
std::vector<CombinedLine> name_families(const std::map<std::uint64_t, CombinedLine>& families) {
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
    shorten_patterns(line.rule.patterns);
    lines.push_back(std::move(line));
  }
  return lines;
}

}  // namespace

std::vector<CombinedLine> propose_rules(const CombinationRecord& record, const TagRules& existing) {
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
      add_to_line(queues[queue->application], line_of({needed}, use));
      add_pattern(of_queues, needed);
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
      add_to_line(families[use.family], line_of({pattern}, use));
    }
  }
  for (CombinedLine& line : name_families(families)) lines.push_back(std::move(line));
  sort_by_count(lines);
  return lines;
}

}  // namespace annulus::tools
