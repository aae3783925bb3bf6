#include "services/kv/tag_rules.h"

#include <algorithm>
#include <utility>

#include "consensus/membership/partitions.h"
#include "services/kv/kv_tag.h"
#include "services/kv/table/kv_segment.h"
#include "statemachine/batch/tagged_service.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::size_t kRuleNameBytesMax = 64;
constexpr std::size_t kRulePatternBytesMax = 255;

Status check_tag_rule(const TagRule& rule) {
  const auto is_printable = [](char c) { return c > ' ' && c <= '~'; };
  if (rule.name.empty() || rule.name.size() > kRuleNameBytesMax ||
      !std::ranges::all_of(rule.name, is_printable)) {
    return Error{"the name of a tag rule must have 1 to 64 printable characters, and no space"};
  }
  if (rule.patterns.empty() && rule.databases == 0) {
    return Error{"the tag rule '" + rule.name + "' needs a pattern or a database"};
  }
  for (const std::string& pattern : rule.patterns) {
    if (pattern.empty() || pattern.size() > kRulePatternBytesMax) {
      return Error{"each pattern of the tag rule '" + rule.name + "' must have 1 to 255 bytes"};
    }
  }
  return {};
}

/// Takes a length byte and so many bytes off the front. Returns false if they are not all there.
bool take_counted_text(std::string_view& rest, std::string& text) {
  if (rest.empty() || rest.size() <= static_cast<std::uint8_t>(rest[0])) return false;
  text = rest.substr(1, static_cast<std::uint8_t>(rest[0]));
  rest.remove_prefix(1 + text.size());
  return true;
}

}  // namespace

Result<TagRules> TagRules::make(std::vector<TagRule> rules) {
  if (rules.size() > kTagRulesMax) {
    return Error{"a cluster can have " + std::to_string(kTagRulesMax) +
                 " tag rules; add the patterns to an existing rule"};
  }
  TagRules made;
  for (TagRule& rule : rules) {
    if (Status valid = check_tag_rule(rule); !valid) return valid.error();
    if (std::ranges::count(made.rules_, rule.name, &TagRule::name) != 0) {
      return Error{"two tag rules are named '" + rule.name + "'; choose another name for one"};
    }
    made.add(std::move(rule));
  }
  if (made.encode().size() > kTagRuleBytesMax) {
    return Error{"all tag rules together may take " + std::to_string(kTagRuleBytesMax) +
                 " bytes; use fewer and wider patterns"};
  }
  return made;
}

void TagRules::add(TagRule rule) {
  for (const std::string& text : rule.patterns) {
    Pattern pattern{{""}, rules_.size()};
    for (const char c : text) {
      if (c == '*') {
        pattern.pieces.emplace_back();
      } else {
        pattern.pieces.back() += c;
      }
    }
    first_bytes_.set(static_cast<std::uint8_t>(text[0]));
    if (text[0] == '*') unanchored_.push_back(pattern);
    patterns_.push_back(std::move(pattern));
  }
  // Class 0 is left to pub/sub and to the commands without keys.
  constexpr std::uint32_t kRuleClasses = kKeyClasses / consensus::kSlices - 1;
  classes_.push_back(
      1 + static_cast<std::uint32_t>(dataplane::hash_bytes(as_bytes(rule.name)) % kRuleClasses));
  databases_ |= rule.databases;
  rules_.push_back(std::move(rule));
}

/// A rule is its name, its databases in two bytes, its patterns, and then an empty pattern.
std::vector<std::byte> TagRules::encode() const {
  std::string text;
  const auto put = [&text](const std::string& counted) {
    text.append(1, static_cast<char>(counted.size())).append(counted);
  };
  for (const TagRule& rule : rules_) {
    put(rule.name);
    text += as_text(object_bytes(u16le{rule.databases}));
    std::ranges::for_each(rule.patterns, put);
    put("");
  }
  const Bytes bytes = as_bytes(text);
  return {bytes.begin(), bytes.end()};
}

Result<TagRules> TagRules::decode(std::span<const std::byte> bytes) {
  const Error truncated{"the tag rules are truncated"};
  std::vector<TagRule> rules;
  for (std::string_view rest = as_text(bytes); !rest.empty();) {
    TagRule& rule = rules.emplace_back();
    if (!take_counted_text(rest, rule.name) || rest.size() < sizeof(u16le)) return truncated;
    rule.databases = *reinterpret_cast<const u16le*>(rest.data());
    rest.remove_prefix(sizeof(u16le));
    while (!rest.starts_with('\0')) {
      if (!take_counted_text(rest, rule.patterns.emplace_back())) return truncated;
    }
    rest.remove_prefix(1);
  }
  return make(std::move(rules));
}

bool TagRules::Pattern::matches(std::string_view text) const {
  if (pieces.size() == 1) return text == pieces[0];
  if (!text.starts_with(pieces[0])) return false;
  text.remove_prefix(pieces[0].size());
  for (std::size_t i = 1; i + 1 < pieces.size(); ++i) {
    const std::size_t at = text.find(pieces[i]);
    if (at == std::string_view::npos) return false;
    text.remove_prefix(at + pieces[i].size());
  }
  return text.ends_with(pieces.back());
}

std::optional<std::size_t> TagRules::find(std::uint8_t database, std::string_view key) const {
  if (database >= kDatabases) return std::nullopt;
  std::optional<std::size_t> found;
  for (std::size_t i = 0; (databases_ & mask_of_space(database)) != 0 && !found; ++i) {
    if ((rules_[i].databases & mask_of_space(database)) != 0) found = i;
  }
  const std::string_view tag = as_text(hash_tag(as_bytes(key)));
  const bool may_be_anchored = !tag.empty() && first_bytes_[static_cast<std::uint8_t>(tag[0])];
  for (const Pattern& pattern : may_be_anchored ? patterns_ : unanchored_) {
    if (found && *found <= pattern.rule) break;
    if (pattern.matches(tag)) return pattern.rule;
  }
  return found;
}

}  // namespace annulus::statemachine::kv
